//! Which uncertain writes are repeated, with which numbers, and what their errors say.

use super::*;

const LONG: Duration = Duration::from_secs(3600);

fn begin(policy: RetryPolicy) -> Attempts {
    Attempts::new(policy, Effect::Write, LONG).with_id(|| "id".into())
}

fn lost_by(id: &str) -> Error {
    Error::uncertain("lost").with_cause(Cause::RememberedCall { id: id.into() })
}

fn error(kind: ErrorKind) -> Error {
    Error::new(kind, "?")
}

/// Fails the attempts with these errors. Returns the numbers of the retries, and the final error.
async fn after(policy: RetryPolicy, errors: &[Error]) -> (Vec<u32>, Option<ErrorKind>) {
    let (mut attempts, mut numbers) = (begin(policy), Vec::new());
    for error in errors {
        if let Err(last) = attempts.retry(error.clone(), 0.5).await {
            return (numbers, Some(last.kind()));
        }
        numbers.extend(attempts.current().and_then(|it| it.number));
    }
    (numbers, None)
}

#[tokio::test(start_paused = true)]
async fn numbers_grow_only_after_an_uncertain_attempt() {
    let busy = || error(ErrorKind::Throttling);
    let errors = [busy(), busy(), lost_by("id"), busy(), lost_by("id")];
    assert_eq!(after(RetryPolicy::default(), &errors).await, (vec![1, 1, 2, 3, 4], None));
}

#[tokio::test(start_paused = true)]
async fn only_a_remembered_write_is_repeated_by_default() {
    let ended = (Vec::new(), Some(ErrorKind::Uncertain));
    for lost in [Error::uncertain("lost"), lost_by("another id")] {
        assert_eq!(after(RetryPolicy::default(), &[lost]).await, ended);
    }
    let cautious = RetryPolicy::default().with_resend_uncertain_writes(false);
    assert_eq!(after(cautious, &[lost_by("id")]).await, ended);
    let eager = RetryPolicy::default().with_resend_uncertain_writes(true);
    assert_eq!(after(eager, &[Error::uncertain("lost")]).await, (vec![1], None));
}

#[tokio::test(start_paused = true)]
async fn only_an_evaluated_retry_proves_the_outcome() {
    use ErrorKind::{AccessDenied, AnswerLost, ConditionalCheckFailed, ResourceInUse, Uncertain};
    for (last, expected) in [
        (ConditionalCheckFailed, ConditionalCheckFailed),
        (AnswerLost, AnswerLost),
        (AccessDenied, Uncertain),
        (ResourceInUse, Uncertain),
    ] {
        let errors = [lost_by("id"), error(last)];
        assert_eq!(after(RetryPolicy::default(), &errors).await, (vec![2], Some(expected)));
    }
    let eager = RetryPolicy::default().with_resend_uncertain_writes(true);
    let errors = [Error::uncertain("lost"), lost_by("id"), error(ConditionalCheckFailed)];
    assert_eq!(after(eager, &errors).await, (vec![1, 2], Some(Uncertain)));
}

#[tokio::test(start_paused = true)]
async fn no_retry_is_sent_once_the_call_may_be_forgotten() {
    let mut attempts = begin(RetryPolicy::default());
    sleep(TRANSACTION_TIMEOUT_MAX).await;
    assert!(attempts.retry(error(ErrorKind::Throttling), 0.5).await.is_ok());
    assert!(attempts.retry(lost_by("id"), 0.5).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_refused_write_is_not_sent_again_just_before_its_deadline() {
    for (left_ms, is_sent) in [(60, true), (40, false)] {
        let mut attempts = begin(RetryPolicy::default());
        sleep(LONG.saturating_sub(Duration::from_millis(left_ms))).await;
        let refusal = Error::new(ErrorKind::Unavailable, "no leader");
        assert_eq!(attempts.retry(refusal, 0.5).await.is_ok(), is_sent);
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_gets_more_time_only_after_an_attempt_that_has_used_it_up() {
    let (mut attempts, mut limits) =
        (Attempts::new(RetryPolicy::default(), Effect::Read, LONG), Vec::new());
    for seconds in [0, 2, 1, 4] {
        sleep(Duration::from_secs(seconds)).await;
        attempts.retry(error(ErrorKind::DeadlineExceeded), 0.0).await.expect("repeated");
        limits.push((attempts.read_deadline() - Instant::now()).as_secs());
    }
    assert_eq!(limits, [2, 4, 4, 8]);
}
