//! AWS's published example signatures.

use super::*;

/// The secret key of AWS's S3 examples.
const SECRET_OF_S3: &str = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";

#[test]
fn the_published_examples() {
    let empty = Hex::of_hash(b"").to_owned();
    let form = Hex::of_hash(b"Param1=value1").to_owned();
    for (first, headers, signed, hash, expected) in [
        (
            "GET /",
            "",
            "",
            &empty,
            "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31",
        ),
        (
            "POST /",
            "",
            "",
            &empty,
            "5da7c1a2acd57cee7505fc6676e4e544621c30862966e37dddb68e92efbe5d6b",
        ),
        (
            "GET /?Param2=value2&Param1=value1",
            "",
            "",
            &empty,
            "b97d918cfa904a5beff61c982a1b6f458b799221646efd99d3219ec94cdf2500",
        ),
        (
            "GET /",
            "My-Header1:value2\nMy-Header1:value2\nMy-Header1:value1\n",
            "my-header1;",
            &empty,
            "c9d5ea9f3f72853aea855b47ea873832890dbdd183b4468f858259531a5138ea",
        ),
        (
            "GET /",
            "My-Header1: value1\nMy-Header2: \"a   b   c\"\n",
            "my-header1;my-header2;",
            &empty,
            "acc3ed3afb60bb290fc8d2dd0098b9911fcaa05412b367055dee359757a9c736",
        ),
        (
            "POST /",
            "Content-Type:application/x-www-form-urlencoded\n",
            "content-type;",
            &form,
            "ff11897932ad3f4e8b18135d722051e5ac45fc38421b1da7b9d196a0fe09473a",
        ),
    ] {
        let (before, after) = match signed {
            "content-type;" => (signed, ""),
            _ => ("", signed),
        };
        let text = format!(
            "{first}\nHost:example.amazonaws.com\n{headers}X-Amz-Date:20150830T123600Z\nAuthorization: AWS4-HMAC-SHA256 \
             Credential=AKIDEXAMPLE/20150830/us-east-1/service/aws4_request, SignedHeaders={before}host;{after}x-amz-date, Signature="
        );
        assert_eq!(signature(&text, SECRET, hash), expected, "{text}");
    }
}

#[test]
fn the_published_example_of_a_presigned_url() {
    let text = "GET /test.txt?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=AKIAIOSFODNN7EXAMPLE%2F20130524%2Fus-east-1%2Fs3%2F\
                aws4_request&X-Amz-Date=20130524T000000Z&X-Amz-Expires=86400&X-Amz-SignedHeaders=host&X-Amz-Signature=a\n\
                Host: examplebucket.s3.amazonaws.com\n";
    let expected = "aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404";
    assert_eq!(signature(text, SECRET_OF_S3, "UNSIGNED-PAYLOAD"), expected);
}

#[test]
fn the_published_examples_of_chunks() {
    let scope = "20130524/us-east-1/s3/aws4_request";
    let credential = format!("AKIAIOSFODNN7EXAMPLE/{scope}");
    let key = Credential::read(&credential).expect("five parts").signing_key(SECRET_OF_S3);
    let body = |signatures: [&str; 3], trailer: &str| {
        let (long, short) = ("a".repeat(65536), "a".repeat(1024));
        let [first, second, last] = signatures;
        format!(
            "10000;chunk-signature={first}\r\n{long}\r\n400;chunk-signature={second}\r\n{short}\r\n\
             0;chunk-signature={last}\r\n{trailer}\r\n"
        )
    };
    let plain = body(
        [
            "ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648",
            "0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497",
            "b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9",
        ],
        "",
    );
    let with_trailer = body(
        [
            "b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2",
            "1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7",
            "2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992",
        ],
        "x-amz-checksum-crc32c:sOO8/Q==\r\n\
         x-amz-trailer-signature:d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435\r\n",
    );
    for (seed, body) in [
        ("4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9", plain),
        ("106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e", with_trailer),
    ] {
        let chain = || {
            Some(Chain::new(
                key.clone(),
                "20130524T000000Z",
                scope,
                &unhex(seed.as_bytes()).expect("a hash"),
            ))
        };
        let joined = chunks::join(body.as_bytes(), chain()).expect("signed");
        assert_eq!(joined, "a".repeat(66560));
        // A flipped bit must be detected in either chunk, and in the last signature.
        for at in [100, 65536 + 300, body.len() - 10] {
            let mut changed = body.clone().into_bytes();
            changed[at] ^= 1;
            chunks::join(&changed, chain()).expect_err("changed");
        }
        let cut = &body.as_bytes()[..body.len() / 2];
        chunks::join(cut, chain()).expect_err("cut short");
        assert_eq!(chunks::join(body.as_bytes(), None).expect("no signatures asked").len(), 66560);
    }
}
