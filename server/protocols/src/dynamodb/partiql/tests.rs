use crate::dynamodb::{Call, Refusal};

fn refused(operation: &str, body: &str) -> String {
    let target = format!("DynamoDB_20120810.{operation}");
    match Call::read(Some(&target), body.as_bytes()) {
        Err(Refusal::Error(error)) => error.message().to_owned(),
        other => panic!("not refused: {other:?}"),
    }
}

#[test]
fn invalid_requests_are_refused() {
    let text = "SELECT * FROM music WHERE id = ?";
    for (body, why) in [
        (
            format!(r#"{{"Statement":"{text}"}}"#),
            "Number of parameters in request and statement don't match.",
        ),
        (
            format!(r#"{{"Statement":"{text}","Parameters":[{{}}]}}"#),
            "Supplied AttributeValue is empty, must contain exactly one of the supported datatypes",
        ),
        (
            format!(r#"{{"Statement":"{text}","Parameters":[{{"S":"x"}}],"NextToken":"x"}}"#),
            "Invalid NextToken",
        ),
        (
            format!(r#"{{"Statement":"{text}","Parameters":[],"Limit":0}}"#),
            "2 validation errors detected: Value '[]' at 'parameters' failed to satisfy constraint: Member must have \
             length greater than or equal to 1; Value '0' at 'limit' failed to satisfy constraint: Member must have \
             value greater than or equal to 1",
        ),
    ] {
        assert_eq!(refused("ExecuteStatement", &body), why, "{body}");
    }
    let mixed = r#"{"Statements":[
        {"Statement":"nonsense"},
        {"Statement":"DELETE FROM music WHERE id = 'x'"},
        {"Statement":"SELECT * FROM music WHERE id = 'x'"}
    ]}"#;
    let why = "Read and write requests together in the same batch is not supported.";
    assert_eq!(refused("BatchExecuteStatement", mixed), why);
    let many = [r#"{"Statement":"SELECT * FROM music WHERE id = 'x'"}"#; 26].join(",");
    let why = refused("BatchExecuteStatement", &format!(r#"{{"Statements":[{many}]}}"#));
    assert!(why.ends_with("Member must have length less than or equal to 25"), "{why}");
}
