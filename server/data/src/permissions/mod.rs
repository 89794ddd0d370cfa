//! Gives the evaluator of policies the tables that a key's request uses (S2).
//!
//! # Invariants
//! - No request is allowed without the policies of its tables, which may deny it.
//! - A key without a permission gets the same denial whether the table exists or not.

mod deleted_streams;
mod parsed;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use stator_catalog::options::policies::OF_TABLE;
use stator_catalog::records::TableRecord;
use stator_catalog::settings::label;
use stator_model::api::{DescribeTable, OperationKind, Request, Select, Tags};
use stator_model::index::IndexKind;
use stator_model::policy::{
    Action, CallFacts, Demand, Facts, Need, Parameters, Resource, Rules, TableFacts, Verdict,
};
use stator_model::{Error, ErrorKind, Result};
use stator_proto::policy::iam;

pub use self::parsed::ParsedCache;
use crate::catalog::table::Table;
use crate::context::CallContext;
use crate::serve::Service;

/// No valid request has more tables.
const TABLES_MAX: usize = 100;

/// Decides about the requests of access keys.
pub struct Permissions {
    service: Arc<Service>,
    parsed: Arc<ParsedCache>,
}

/// A key's policy, and the facts of its request.
#[derive(Clone, Copy)]
pub struct KeyCall<'a> {
    pub policy: &'a Rules,
    /// The wider meaning that an update would give an old policy. It never decides.
    pub updated_policy: Option<&'a Rules>,
    pub facts: CallFacts<'a>,
}

impl KeyCall<'_> {
    /// Whether the key's policy allows a demand, whatever its table is like.
    fn allows(&self, demand: &Demand<'_>) -> bool {
        self.policy.decide(None, &Facts::new(self.facts, *demand)) == Verdict::Allowed
    }

    /// The error for a verdict. It says so if an account, a region or the meaning of an old policy
    /// may be the cause.
    fn denial(&self, demand: &Demand<'_>, verdict: Verdict) -> Error {
        let CallFacts { scope, key_name, .. } = self.facts;
        let error = denied(&scope.user_arn(key_name), &demand.need, verdict);
        if verdict < Verdict::Allowed && self.policy.allows_elsewhere(scope) {
            let region = scope.region.map(|it| format!(" in {it} (--region)")).unwrap_or_default();
            let text = format!(
                "{}. The policy names another account or region: this cluster is {} (--account){region}",
                error.message(),
                scope.account_id()
            );
            return error.with_message(text);
        }
        let updated = self.updated_policy.filter(|_| verdict < Verdict::Allowed);
        if !updated.is_some_and(|policy| KeyCall { policy, ..*self }.allows(demand)) {
            return error;
        }
        let text = format!(
            "{}. The policy has the narrower meaning of version 0.1.2: store it again with \
             `stator key update` once all nodes are upgraded",
            error.message()
        );
        error.with_message(text)
    }

    /// Whether an administrator reads or deletes a resource policy. That policy does not apply then,
    /// so that none can lock everybody out for good.
    fn overrides_resource(&self) -> bool {
        use OperationKind::{CreateKey, DeleteResourcePolicy, GetResourcePolicy};
        matches!(self.facts.operation, Some(DeleteResourcePolicy | GetResourcePolicy))
            && self.allows(&CreateKey.need(None).into())
    }
}

/// DynamoDB's error for a request that the policies do not allow.
pub fn denied(user: &str, need: &Need<'_>, verdict: Verdict) -> Error {
    let Need { action, resource, .. } = need;
    let why = match verdict {
        Verdict::Denied => "with an explicit deny in an identity-based policy".to_owned(),
        Verdict::DeniedByResource => "with an explicit deny in a resource-based policy".to_owned(),
        Verdict::ConditionUnmet => format!(
            "because no identity-based policy allows the {action} action for this request: it must \
             be valid, and meet the policy's Condition"
        ),
        _ => format!("because no identity-based policy allows the {action} action"),
    };
    let text = format!(
        "User: {user} is not authorized to perform: {action} on resource: {resource} {why}"
    );
    Error::new(ErrorKind::AccessDenied, text)
}

/// The index of a scan that would return the stored entries of a vector index.
fn index_of_entry_scan<'a>(demand: &Demand<'a>) -> Option<&'a str> {
    let Parameters::Request(Request::Scan(scan), _) = demand.parameters else { return None };
    scan.index_name.as_deref().filter(|_| scan.select == Some(Select::AllProjectedAttributes))
}

/// An unknown index counts too, because the cached record may be older than it.
fn may_be_vector_index(table: &TableRecord, name: &str) -> bool {
    table.index_kind(name).is_none_or(|kind| kind == IndexKind::Vector)
}

/// Whether a table existed when a backup was created, and is not a later one with the same name.
/// The id of a backup begins with its time.
fn is_source_of(table: &TableRecord, backup_id: &str) -> bool {
    let created_ms = backup_id.split('-').next().and_then(|it| it.parse::<u64>().ok());
    created_ms.is_some_and(|it| table.created_ms <= it)
}

impl Permissions {
    pub const fn new(service: Arc<Service>, parsed: Arc<ParsedCache>) -> Self {
        Self { service, parsed }
    }

    /// The fast path: the key's policy suffices, and the cached tables have no policies.
    pub fn allows_at_once(&self, call: &KeyCall<'_>, demands: &[Demand<'_>], now_ns: u64) -> bool {
        let has_no_policy = |name: &str| {
            self.service
                .catalog
                .tables
                .is_fresh_and(name, now_ns, |table| table.record.options.policies.is_empty())
        };
        demands.iter().all(|demand| {
            demand.proposed_policy.is_none()
                && index_of_entry_scan(demand).is_none()
                && call.allows(demand)
                && demand.need.resource.table_name().is_none_or(has_no_policy)
                && !self.may_be_of_deleted_table(demand)
        })
    }

    /// Looks up the tables, and decides. `invalid` is the error of an invalid request for items.
    /// Its size has no limit, so conditions do not examine its items.
    ///
    /// # Errors
    /// `AccessDeniedException`, `invalid`, or the catalog does not answer.
    pub async fn authorize(
        &self,
        call: &KeyCall<'_>,
        demands: &[Demand<'_>],
        invalid: Option<Error>,
        cx: &CallContext,
    ) -> Result<()> {
        let names: BTreeSet<_> =
            demands.iter().filter_map(|it| it.need.resource.table_name()).collect();
        if names.len() > TABLES_MAX {
            let text = format!("A request can use at most {TABLES_MAX} tables");
            return Err(invalid.unwrap_or_else(|| Error::validation(text)));
        }
        let mut tables: BTreeMap<&str, Option<Arc<Table>>> = BTreeMap::new();
        for demand in demands {
            if self.check_remnant_deletion(call, demand, cx).await? {
                continue;
            }
            let name = demand.need.resource.table_name().unwrap_or_default();
            let table = match tables.get(name) {
                Some(table) => table.clone(),
                None => self.find_table(name, demand.need.action, cx).await?,
            };
            let record = table.as_ref().map(|it| &it.record);
            let deleted = self.deleted_owner(demand, record, cx).await?;
            let record = deleted.as_ref().or(record);
            self.check(call, demand, record, invalid.as_ref())?;
            for deleted in self.deleted_trigger_owners(demand, cx).await? {
                self.check(call, demand, Some(&deleted), invalid.as_ref())?;
            }
            // In AWS, a permission to scan all indexes opens no vector index. So its entries also
            // need the permission to scan the table. HTTP never returns them.
            let scanned = index_of_entry_scan(demand).filter(|_| !cx.needs_index_opt_in);
            if record.zip(scanned).is_some_and(|(it, index)| may_be_vector_index(it, index)) {
                let mut of_table = *demand;
                of_table.need.resource = Resource::Table(name);
                self.check(call, &of_table, record, invalid.as_ref())?;
            }
            if let Some(table) = table.as_ref().filter(|_| !call.allows(demand)) {
                cx.pin_table(name, table.record.id);
            }
            tables.insert(name, table);
        }
        Ok(())
    }

    /// Also finds a table that accepts no requests for items, because its policy applies.
    async fn find_table(
        &self,
        name: &str,
        action: Action,
        cx: &CallContext,
    ) -> Result<Option<Arc<Table>>> {
        let describe = DescribeTable { table_name: name.to_owned() };
        if describe.validate().is_err() {
            return Ok(None);
        }
        // The cached lookup waits for the end of a truncation.
        if !action.needs_only_record() {
            match self.service.records.table(name, cx).await {
                Err(error) if error.kind() == ErrorKind::ResourceNotFound => {}
                found => return found.map(Some),
            }
        }
        let record = self.service.table_record(name, cx).await?;
        Ok(record.map(|record| Arc::new(Table::new(record))))
    }

    /// Decides about one demand. `table` is `None` if it does not exist.
    ///
    /// # Errors
    /// `AccessDeniedException`, or `invalid` in the place of an unmet condition.
    pub fn check(
        &self,
        call: &KeyCall<'_>,
        demand: &Demand<'_>,
        table: Option<&TableRecord>,
        invalid: Option<&Error>,
    ) -> Result<()> {
        if call.overrides_resource() && call.allows(demand) {
            return Ok(());
        }
        let options = table.map(|table| self.parsed.of(table)).unwrap_or_default();
        let indexes = table.into_iter().flat_map(|it| &it.settings.indexes);
        let indexes: Vec<_> = indexes.map(|it| it.index.clone()).collect();
        let is_stream = matches!(demand.need.resource, Resource::Stream(_));
        let stream = table.filter(|_| is_stream).and_then(|it| it.settings.stream());
        let enabled_stream = stream.map(|stream| label(stream.begun_ms));
        let mut facts = Facts::new(call.facts, *demand);
        facts.table = (table.filter(|_| invalid.is_none()))
            .map(|table| TableFacts { schema: &table.key_schema, indexes: &indexes });
        facts.enabled_stream = enabled_stream.as_deref();
        let (id, no_tags) = (demand.resource_id(facts.enabled_stream), Tags::new());
        let of_table = options.policies.get(OF_TABLE);
        facts.tags = Some(&options.stored.tags);
        let stored = match demand.need.resource {
            Resource::Stream(_) => {
                let label = id.filter(|it| it != OF_TABLE).unwrap_or_default();
                facts.stream_tags =
                    Some(options.stored.stream_tags.get(&label).unwrap_or(&no_tags));
                options.policies.get(&label)
            }
            Resource::Backup(_) => {
                // The tags of a deleted table are unknown.
                let has_source = table.zip(id).is_some_and(|(it, id)| is_source_of(it, &id));
                facts.tags = facts.tags.filter(|_| has_source);
                None
            }
            _ => of_table,
        };
        // The handler refuses a proposed policy that is invalid.
        let proposed = demand.proposed_policy.and_then(|text| iam::parse_for_resource(text).ok());
        let of_resource = proposed.as_ref().or_else(|| stored?.as_ref().ok());
        let refusal = |text: String| Err(Error::new(ErrorKind::AccessDenied, text));
        // A stream has the items of its table, so its own tag must not lift a `Deny` on the table's.
        let inherited =
            facts.stream_tags.and_then(|own| with_table_values(own, &options.stored.tags));
        let as_table = inherited.as_ref().map(|tags| {
            let mut unless_denied = *demand;
            unless_denied.needs_allow = false;
            let mut other = Facts::new(call.facts, unless_denied);
            (other.table, other.enabled_stream) = (facts.table, facts.enabled_stream);
            (other.tags, other.stream_tags) = (facts.tags, Some(tags));
            other
        });
        let readings = || std::iter::once(&facts).chain(as_table.as_ref());
        let mut verdicts = readings().map(|it| call.policy.decide(of_resource, it));
        let verdict = verdicts.find(|it| *it != Verdict::Allowed).unwrap_or(Verdict::Allowed);
        match (verdict, stored, invalid) {
            (Verdict::Allowed, Some(Err(why)), _) => refusal(format!(
                "The policy of {} cannot be evaluated, so it denies all keys. Delete it with a key \
                 that has the role admin. {}",
                demand.need.resource,
                why.message()
            )),
            (Verdict::Allowed, ..) => match of_table {
                Some(Ok(rules)) if readings().any(|it| rules.denies_below_table(it)) => {
                    Err(call.denial(demand, Verdict::DeniedByResource))
                }
                _ => Ok(()),
            },
            _ if proposed.is_some() => refusal(
                "The new resource policy will not allow you to update the resource policy in the \
                 future. Set ConfirmRemoveSelfResourceAccess to put it anyway."
                    .to_owned(),
            ),
            (Verdict::ConditionUnmet, _, Some(invalid)) => Err(invalid.clone()),
            (verdict, ..) => Err(call.denial(demand, verdict)),
        }
    }
}

/// The tags of a stream and its table together, with the table's value where both have a key.
/// `None` if they share no key. Conditions ignore the case of keys.
fn with_table_values(of_stream: &Tags, of_table: &Tags) -> Option<Tags> {
    if of_stream.is_empty() {
        return None;
    }
    let keys: BTreeSet<_> = of_table.keys().map(|key| key.to_lowercase()).collect();
    let mut tags = of_stream.clone();
    tags.retain(|key, _| !keys.contains(&key.to_lowercase()));
    (tags.len() < of_stream.len()).then(|| tags.into_iter().chain(of_table.clone()).collect())
}
