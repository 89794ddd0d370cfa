use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, any};
use proptest::test_runner::RngSeed;

use super::*;

#[test]
fn an_incomplete_answer_counts_as_lost() {
    let result = Some(Received::Answer(encode_parts(&[ForwardResponse::default()])));
    let replies = split(Ok(ForwardResponse { result, ..Default::default() }), 2);
    assert!(matches!(replies[..], [Err(CallFailure::Lost(_)), Err(CallFailure::Lost(_))]));
}

proptest::proptest! {
    #![proptest_config(ProptestConfig { cases: 32, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn parts_are_decoded_unless_they_are_cut_or_too_many(
        requests in vec(vec(any::<u8>(), 1..200), 1..2 * PARTS_MAX),
    ) {
        let part = |it: Vec<u8>| ForwardRequest { request: it.into(), ..Default::default() };
        let parts: Vec<_> = requests.into_iter().map(part).collect();
        let bytes = encode_parts(&parts);
        assert_eq!(decode_parts::<ForwardRequest>(bytes.slice(..bytes.len() - 1)), None);
        let expected = (parts.len() <= PARTS_MAX).then_some(parts);
        assert_eq!(decode_parts::<ForwardRequest>(bytes), expected);
    }
}
