use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

#[test]
fn a_token_does_not_show_its_secret() {
    let token = Token::new("ID", "hidden").expect("valid");
    let shown =
        format!("{:?} {:?}", token.to_header(), Access::new(Dialer::default(), Some(token)));
    assert!(shown.contains("ID") && !shown.contains("hidden"), "{shown}");
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_greeting_is_read_to_its_end_and_no_further(id in "[A-Z]{1,130}", secret in "[!-~]{1,130}") {
        let Some(token) = Token::new(&id, &secret) else {
            prop_assert!(id.len() + secret.len() >= Token::BYTES_MAX);
            return Ok(());
        };
        let bytes = [&greeting(Some(&token))[KEY_HELLO.len()..], b"call"].concat();
        let (mut rest, runtime) = (&bytes[..], tokio::runtime::Builder::new_current_thread().build()?);
        prop_assert_eq!(runtime.block_on(read_greeting(&mut rest))?, Some(token.clone()));
        prop_assert_eq!(rest, b"call");
        let header = token.to_header().expect("valid");
        prop_assert_eq!(Token::of_header(header.as_bytes()), Some(token));
    }

    #[test]
    fn any_greeting_is_read_or_refused(bytes in proptest::string::bytes_regex("(?s-u)[\\x00-\\x06][a: \\xff]{0,8}").expect("valid")) {
        fuzz_greeting(&bytes);
    }
}
