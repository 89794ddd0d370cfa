//! Encodes the calls between the nodes of a transaction, and their replies.

use bytes::Bytes;
use prost::Message as _;
use stator_model::capacity::Usage;
use stator_model::{EncodedItem, Error, Result};
use stator_proto::error::{from_detail, to_detail};
use stator_proto::peer::v1 as wire;
use stator_proto::peer::v1::TransactionReplyKind as Kind;
use stator_proto::peer::v1::transaction_call::Call as Sent;
use stator_replicas::transactions::{Call, Reply, Results, Share, Transaction, Verdict, Work};
use stator_storage::partition::calls::CallPage;
use stator_storage::partition::evaluator::too_much_read;
use stator_storage::partition::transactions::{
    AttemptId, Effect, Fate, Owner, Place, SharedToken, Token,
};

use super::ReplyWithUnits;
use crate::context::{usage_from_wire, usage_to_wire};

/// The most bytes of items in a reply. A message between nodes has room for them.
const ITEM_BYTES_MAX: usize = 16 << 20;

pub(super) fn encode_call(call: &Call) -> Bytes {
    let call = match call {
        Call::Run(Transaction { home, others, token, is_token_shared }) => {
            Sent::Run(wire::RunCall {
                home: Some(share_to_wire(home)),
                others: others.iter().map(share_to_wire).collect(),
                token: token.as_ref().map(|token| token.text.clone()),
                fingerprint: token
                    .iter()
                    .flat_map(|token| token.fingerprint.to_be_bytes())
                    .collect(),
                is_token_shared: *is_token_shared,
            })
        }
        Call::Prepare(owner, work, token) => Sent::Prepare(wire::PrepareCall {
            attempt: owner.as_ref().map(|owner| attempt_to_wire(owner.attempt)),
            home_table_name: owner.as_ref().map(|it| it.table_name.to_string()).unwrap_or_default(),
            begun_ms: owner.as_ref().map_or(0, |owner| owner.begun_ms),
            work: Some(work_to_wire(work)),
            token: token.as_ref().map(|shared| wire::SharedToken {
                text: shared.token.text.clone(),
                fingerprint: shared.token.fingerprint.to_be_bytes().into_iter().collect(),
                from_ms: shared.from_ms,
                is_kept: shared.is_kept,
            }),
        }),
        Call::Finish(attempt, time) => {
            Sent::Finish(wire::FinishCall { attempt: Some(attempt_to_wire(*attempt)), time: *time })
        }
        Call::Ask(attempt) => Sent::Ask(attempt_to_wire(*attempt)),
        Call::Close => Sent::Close(true),
        Call::ReadCalls(from) => Sent::ReadCalls(from.clone()),
        Call::InheritCalls(page) => Sent::InheritCalls(page.encode()),
    };
    wire::TransactionCall { call: Some(call) }.encode_to_vec().into()
}

pub(super) fn decode_call(bytes: Bytes) -> Result<Call> {
    let call =
        wire::TransactionCall::decode(bytes).ok().and_then(|call| call_from_wire(call.call?));
    call.ok_or_else(|| Error::validation("The call of a transaction is invalid"))
}

fn call_from_wire(call: Sent) -> Option<Call> {
    Some(match call {
        Sent::Run(wire::RunCall { home, others, token, fingerprint, is_token_shared }) => {
            Call::Run(Transaction {
                home: share_from_wire(home?)?,
                others: others.into_iter().map(share_from_wire).collect::<Option<_>>()?,
                token: match token {
                    Some(text) => Some(token_from_wire(text, &fingerprint)?),
                    None => None,
                },
                is_token_shared,
            })
        }
        Sent::Prepare(wire::PrepareCall { attempt, home_table_name, begun_ms, work, token }) => {
            let table_name = table_name(home_table_name)?;
            let owner =
                |attempt| Owner { attempt: attempt_from_wire(attempt), table_name, begun_ms };
            let token = match token {
                Some(wire::SharedToken { text, fingerprint, from_ms, is_kept }) => {
                    Some(SharedToken {
                        token: token_from_wire(text, &fingerprint)?,
                        from_ms,
                        is_kept,
                    })
                }
                None => None,
            };
            Call::Prepare(attempt.map(owner), work_from_wire(work?)?, token)
        }
        Sent::Finish(call) => Call::Finish(attempt_from_wire(call.attempt?), call.time),
        Sent::Ask(attempt) => Call::Ask(attempt_from_wire(attempt)),
        Sent::Close(_) => Call::Close,
        Sent::ReadCalls(from) => Call::ReadCalls(from),
        Sent::InheritCalls(page) => Call::InheritCalls(Box::new(CallPage::decode(page)?)),
    })
}

fn token_from_wire(text: Bytes, fingerprint: &[u8]) -> Option<Token> {
    Some(Token { text, fingerprint: u128::from_be_bytes(fingerprint.try_into().ok()?) })
}

/// A record with a longer name could not be read again.
fn table_name(name: String) -> Option<std::sync::Arc<str>> {
    (name.len() <= stator_model::limits::TABLE_NAME_BYTES_MAX).then(|| name.into())
}

const fn attempt_to_wire(AttemptId { table_id, hash, term, serial }: AttemptId) -> wire::AttemptId {
    wire::AttemptId { table_id, hash, term, serial }
}

const fn attempt_from_wire(attempt: wire::AttemptId) -> AttemptId {
    let wire::AttemptId { table_id, hash, term, serial } = attempt;
    AttemptId { table_id, hash, term, serial }
}

fn share_to_wire(Share { place, more_hashes, work }: &Share) -> wire::TransactionShare {
    wire::TransactionShare {
        table_id: place.table_id,
        table_name: place.table_name.to_string(),
        hash: place.hash,
        more_hashes: more_hashes.clone(),
        work: Some(work_to_wire(work)),
    }
}

fn share_from_wire(share: wire::TransactionShare) -> Option<Share> {
    let wire::TransactionShare { table_id, hash, more_hashes, .. } = share;
    let place = Place { table_id, table_name: table_name(share.table_name)?, hash };
    Some(Share { place, more_hashes, work: work_from_wire(share.work?)? })
}

fn work_to_wire(work: &Work) -> wire::TransactionWork {
    match work {
        Work::Writes { actions, is_metered, with_collections, .. } => wire::TransactionWork {
            actions: actions.iter().cloned().map(Into::into).collect(),
            is_metered: *is_metered,
            with_collections: *with_collections,
            ..Default::default()
        },
        Work::Reads(keys) | Work::Versions(keys) => wire::TransactionWork {
            keys: keys.to_vec(),
            only_versions: matches!(work, Work::Versions(_)),
            ..Default::default()
        },
    }
}

fn work_from_wire(work: wire::TransactionWork) -> Option<Work> {
    let wire::TransactionWork { actions, is_metered, with_collections, keys, only_versions } = work;
    if !actions.is_empty() {
        let actions = actions.into_iter().map(|it| it.try_into().ok()).collect::<Option<_>>()?;
        return Some(Work::Writes { actions, prepared: None, is_metered, with_collections });
    }
    Some(if only_versions { Work::Versions(keys.into()) } else { Work::Reads(keys.into()) })
}

/// Encodes a reply. `None` says that a table is gone.
///
/// # Errors
/// The items that were read are too large for a message.
pub(super) fn encode_reply((reply, read_units): ReplyWithUnits) -> Result<Bytes> {
    let (mut calls, mut next_key) = Default::default();
    let (kind, results, time) = match reply {
        Some(Reply::Calls(page, next)) => {
            (calls, next_key) = (page.encode(), next);
            (Kind::Calls, Vec::new(), 0)
        }
        None => (Kind::Gone, Vec::new(), 0),
        Some(Reply::Verdict(Verdict::Evaluated(results))) => (Kind::Evaluated, results, 0),
        Some(Reply::Verdict(Verdict::Replayed)) => (Kind::Replayed, Vec::new(), 0),
        Some(Reply::Prepared(results, time)) => (Kind::Prepared, vec![results], time),
        Some(Reply::Closed(true)) => (Kind::Closed, Vec::new(), 0),
        Some(Reply::Closed(false)) => (Kind::Closing, Vec::new(), 0),
        Some(Reply::Finished) => (Kind::Finished, Vec::new(), 0),
        Some(Reply::Fate(Fate::Running)) => (Kind::Running, Vec::new(), 0),
        Some(Reply::Fate(Fate::Committed(time))) => (Kind::Committed, Vec::new(), time),
        Some(Reply::Fate(Fate::Aborted)) => (Kind::Aborted, Vec::new(), 0),
    };
    let mut bytes = 0;
    let mut has_room = |item: Option<&EncodedItem>| {
        bytes += item.map_or(0, |item| item.as_bytes().len());
        bytes <= ITEM_BYTES_MAX
    };
    let mut encode = |result: Result<Effect>| match result {
        Ok(effect) if has_room(effect.item.as_ref()) => Ok(effect_to_wire(effect)),
        Ok(_) => Err(too_much_read()),
        // The reason of a cancellation matters more than its old item.
        Err(error) => {
            let error = if has_room(error.item()) { error } else { error.with_item(None) };
            Ok(wire::ActionResult { error: Some(to_detail(&error, None)), ..Default::default() })
        }
    };
    let of_share = |results: Results| {
        let results = results.into_iter().map(&mut encode).collect::<Result<_>>()?;
        Ok(wire::ActionResults { results })
    };
    let results = results.into_iter().map(of_share).collect::<Result<_>>()?;
    Ok(wire::TransactionReply { kind: kind.into(), results, time, calls, next_key, read_units }
        .encode_to_vec()
        .into())
}

pub(super) fn decode_reply(bytes: Bytes) -> Result<ReplyWithUnits> {
    let invalid = || Error::uncertain("The reply to the call of a transaction is invalid");
    let reply = wire::TransactionReply::decode(bytes).map_err(|_| invalid())?;
    let (kind, time) = (reply.kind(), reply.time);
    let of_share = |share: wire::ActionResults| {
        share.results.into_iter().map(result_from_wire).collect::<Option<Results>>()
    };
    let results: Option<Vec<_>> = reply.results.into_iter().map(of_share).collect();
    let mut results = results.ok_or_else(invalid)?;
    let decoded = match kind {
        Kind::Unspecified => return Err(invalid()),
        Kind::Gone => return Ok((None, Bytes::new())),
        Kind::Evaluated => Reply::Verdict(Verdict::Evaluated(results)),
        Kind::Replayed => Reply::Verdict(Verdict::Replayed),
        Kind::Prepared => Reply::Prepared(results.pop().ok_or_else(invalid)?, time),
        Kind::Finished => Reply::Finished,
        Kind::Calls => {
            let page = CallPage::decode(reply.calls).ok_or_else(invalid)?;
            Reply::Calls(Box::new(page), reply.next_key)
        }
        Kind::Closed | Kind::Closing => Reply::Closed(kind == Kind::Closed),
        Kind::Running => Reply::Fate(Fate::Running),
        Kind::Committed => Reply::Fate(Fate::Committed(time)),
        Kind::Aborted => Reply::Fate(Fate::Aborted),
    };
    Ok((Some(decoded), reply.read_units))
}

fn effect_to_wire(Effect { usage, metrics, item, version }: Effect) -> wire::ActionResult {
    wire::ActionResult {
        error: None,
        usage: (usage != Usage::default()).then(|| usage_to_wire(usage)),
        metrics: metrics.map(Into::into),
        item: item.map(EncodedItem::into_bytes),
        version_high: version[0],
        version_low: version[1],
    }
}

fn result_from_wire(result: wire::ActionResult) -> Option<Result<Effect>> {
    if let Some(error) = &result.error {
        return Some(Err(from_detail(error)));
    }
    Some(Ok(Effect {
        usage: result.usage.map(usage_from_wire).unwrap_or_default(),
        metrics: result.metrics.map(TryInto::try_into).transpose().ok()?,
        item: result.item.map(EncodedItem::from_bytes),
        version: [result.version_high, result.version_low],
    }))
}
