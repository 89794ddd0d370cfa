//! Compares a misspelt name with known ones.

/// The edit distance between two texts. Swapping two neighbouring letters is one edit.
#[must_use]
pub fn distance(a: &str, b: &str) -> usize {
    let (a, b) = (a.as_bytes(), b.as_bytes());
    // `edits[i][j]` is the distance between the first `i` bytes of `a` and the first `j` of `b`.
    let mut edits: Vec<Vec<usize>> = (0..=a.len()).map(|i| (i..=i + b.len()).collect()).collect();
    for (i, x) in a.iter().enumerate() {
        for (j, y) in b.iter().enumerate() {
            let changed = edits[i][j] + usize::from(x != y);
            let mut least = changed.min(edits[i][j + 1] + 1).min(edits[i + 1][j] + 1);
            if i > 0 && j > 0 && *x == b[j - 1] && *y == a[i - 1] {
                least = least.min(edits[i - 1][j - 1] + 1);
            }
            edits[i + 1][j + 1] = least;
        }
    }
    edits[a.len()][b.len()]
}
