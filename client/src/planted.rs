//! Bugs that unit tests plant, to show that they would find them. Other builds contain none.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bug {
    MovesUncertainWrites,
    FillsFromAnyReplica,
    StoresOutdatedFills,
    IgnoresOwnWrites,
    TrustsSilentWatch,
}

#[cfg(test)]
thread_local! {
    pub(crate) static PLANTED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

#[cfg(test)]
pub(crate) fn is_planted(bug: Bug) -> bool {
    PLANTED.get() == Some(bug)
}

#[cfg(not(test))]
pub(crate) const fn is_planted(_: Bug) -> bool {
    false
}
