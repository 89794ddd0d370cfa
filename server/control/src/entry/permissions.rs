//! Decides whether a caller may make a request (S2).
//!
//! The decision needs only the request, so a denial is the same whether its table exists or not.
//! Only a permission for some partition keys, and that of a region, look up tables afterwards.

use std::borrow::Cow;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use stator_model::api::{OperationKind, RestoreStoredTable};
use stator_model::policy::{Decision, KeyPattern, Need, Policy, Resource};
use stator_model::{AttributeValue, Error, ErrorKind, Request, Result};
use stator_server_data::context::{CallContext, Identity};

use super::action::{Action, Scope};
use super::regions::{authorize_region, is_only_for_regions};
use crate::identity::{Key, denied, invalid_key, missing_key};
use crate::parts::NodeParts;

/// A decision that depends on tables.
pub(super) enum Pending {
    LeadingKeys(Arc<Key>),
    Region(Arc<str>),
}

/// Decides as far as the request alone allows, and counts it against its caller's rate.
///
/// # Errors
/// `AccessDeniedException`, `UnrecognizedClientException` or `ThrottlingException`.
pub(super) fn authorize(
    node: &NodeParts,
    identity: &Identity,
    action: &Action<'_>,
    cx: &CallContext,
) -> Result<Option<Pending>> {
    // An operator must be able to see that requests are throttled. But the console must not be a
    // way around the rate of a key.
    let is_status = action.kind == OperationKind::DescribeCluster;
    match identity {
        Identity::Key(name) => {
            // The key may have been disabled since its lane or its stream began (S9).
            let key = node.access.valid_key(&name.id).ok_or_else(invalid_key)?;
            if key.rate > 0 && !(cx.is_from_console && is_status) {
                node.limits.admit_request(&name.name, key.rate)?;
            }
            let mut has_conditions = false;
            for need in action.needs() {
                match key.policy.decide(need.action, need.resource) {
                    Decision::Allowed => {}
                    Decision::ForKeys(_) => has_conditions = true,
                    refused => return Err(denied(identity, &need, &refused)),
                }
            }
            if let Scope::Request(Request::RestoreStoredTable(restore)) = &action.scope
                && let Some(need) = denied_restore(&key.policy, restore)
            {
                return Err(denied(identity, &need, &Decision::Denied));
            }
            Ok(has_conditions.then_some(Pending::LeadingKeys(key)))
        }
        Identity::Region(name) => Ok(Some(Pending::Region(name.clone()))),
        Identity::Administrator(_) if is_only_for_regions(action.kind) => {
            Err(denied(identity, &action.kind.need(None), &Decision::NotAllowed))
        }
        // Only DynamoDB's API accepts the keys of a file.
        Identity::Administrator(_) | Identity::Node(_) | Identity::FileKey(_) => Ok(None),
        Identity::Anonymous => {
            if node.config.anonymous_rate > 0 && !cx.is_from_console && !is_status {
                node.limits.admit_request("", node.config.anonymous_rate)?;
            }
            authorize_anonymous(node, action.kind).map(|()| None)
        }
    }
}

/// `stator:RestoreCluster` allows all stored tables, but a `Deny` of any restore on the source or
/// the target wins. The node may choose a backup for a moment, so both kinds count.
fn denied_restore<'a>(policy: &Policy, restore: &'a RestoreStoredTable) -> Option<Need<'a>> {
    let (source, target) = (restore.source_table_name.as_str(), restore.target_table_name.as_str());
    let resources = [Resource::Table(source), Resource::Backup(source), Resource::Table(target)];
    let kinds = [
        OperationKind::RestoreTableToPointInTime,
        OperationKind::RestoreTableFromBackup,
        OperationKind::RestoreStoredTable,
    ];
    let needs = kinds.map(|kind| resources.map(|it| Need::new(kind.need(None).action, it)));
    needs.into_iter().flatten().find(|it| policy.decide(it.action, it.resource) == Decision::Denied)
}

/// Whether a caller has a permission for all keys.
pub(super) fn allows(node: &NodeParts, identity: &Identity, need: &Need<'_>) -> bool {
    match identity {
        Identity::Key(name) => node.access.valid_key(&name.id).is_some_and(|key| {
            matches!(key.policy.decide(need.action, need.resource), Decision::Allowed)
        }),
        Identity::Region(_) => false,
        Identity::Administrator(_) | Identity::Node(_) | Identity::FileKey(_) => true,
        Identity::Anonymous => !node.access.is_required(),
    }
}

fn authorize_anonymous(node: &NodeParts, kind: OperationKind) -> Result<()> {
    use OperationKind::{ChangeKey, CreateKey, ListKeys, RequireTls, RevokeCertificate};
    let Some(security) = &node.access.security else { return Ok(()) };
    // A key that a stranger creates during the switch would outlast it.
    let is_for_administrators =
        matches!(kind, CreateKey | ChangeKey | ListKeys | RevokeCertificate | RequireTls)
            || kind == OperationKind::RestoreStoredSettings;
    if security.is_required() || is_for_administrators {
        return Err(missing_key());
    }
    node.metrics.access.insecure.inc();
    Ok(())
}

impl Pending {
    /// Looks up the tables, and decides.
    ///
    /// # Errors
    /// `AccessDeniedException`, or the catalog does not answer.
    pub(super) async fn decide(
        self,
        node: &NodeParts,
        action: &Action<'_>,
        cx: &CallContext,
    ) -> Result<()> {
        let key = match self {
            Self::Region(name) => return authorize_region(node, &name, action, cx).await,
            Self::LeadingKeys(key) => key,
        };
        for need in action.needs() {
            if let Decision::ForKeys(lists) = key.policy.decide(need.action, need.resource) {
                let refusal = || denied(&key.identity(), &need, &Decision::ForKeys(Vec::new()));
                check_keys(node, &need, &lists, refusal, cx).await?;
            }
        }
        Ok(())
    }
}

/// Checks that all partition keys of a request match one of the lists.
async fn check_keys(
    node: &NodeParts,
    need: &Need<'_>,
    lists: &[&[KeyPattern]],
    refusal: impl Fn() -> Error,
    cx: &CallContext,
) -> Result<()> {
    let name = need.resource.table_name().ok_or_else(&refusal)?;
    let table = match node.service.table(name, cx).await {
        Err(error) if error.kind() == ErrorKind::ResourceNotFound => return Err(refusal()),
        table => table?,
    };
    let keys = need.keys.leading(table.schema(), &table.global_indexes()).ok_or_else(&refusal)?;
    let texts: Vec<_> = keys.iter().map(as_text).collect::<Option<_>>().ok_or_else(&refusal)?;
    let covers = |list: &&[KeyPattern]| texts.iter().all(|it| list.iter().any(|p| p.matches(it)));
    if !lists.iter().any(covers) {
        return Err(refusal());
    }
    cx.pin_table(name, table.record.id);
    Ok(())
}

/// A key as a policy writes it.
fn as_text(value: &AttributeValue) -> Option<Cow<'_, str>> {
    match value {
        AttributeValue::S(text) => Some(text.into()),
        AttributeValue::N(number) => Some(number.to_string().into()),
        AttributeValue::B(bytes) => Some(STANDARD.encode(bytes).into()),
        _ => None,
    }
}
