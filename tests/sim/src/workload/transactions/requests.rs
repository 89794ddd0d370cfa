//! Converts the actions of a request to a call for its home, and to accesses for the history.

use stator_consensus::GroupId;
use stator_model::EncodedItem;
use stator_model::api::{ConditionCheck, PutItem, TransactAction};
use stator_replicas::transactions::{Results, Share, Transaction, Work};
use stator_storage::partition::transactions::{Place, Token};

use crate::history::Input;
use crate::requests::{self, Write, id_of};
use crate::serializability::Access;
use crate::workload::settings::EXPIRY_ATTRIBUTE;
use crate::world::layout::{ItemName, TABLE_ID};
use crate::world::tasks::WorldHandle;

/// An item of this workload.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) item: ItemName,
    pub(super) place: Place,
    /// The item's number in the history.
    pub(crate) number: usize,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    /// A write, with the padding of a put.
    Write(Input, usize),
    /// Requires this id of the last write, or no item.
    Check(Option<u64>),
    /// Puts an item that expires at `ends`. The history does not contain it.
    Expiring { id: u64, ends: u64 },
}

#[derive(Clone, Debug)]
pub(super) struct Action {
    pub(super) target: Target,
    pub(super) change: Change,
}

impl Action {
    /// The write id that the action stores.
    pub(super) const fn id(&self) -> Option<u64> {
        match self.change {
            Change::Write(input, _) => id_of(input),
            Change::Check(_) => None,
            Change::Expiring { id, .. } => Some(id),
        }
    }

    /// Whether the item's table is never deleted.
    pub(super) const fn is_permanent(&self) -> bool {
        self.target.place.table_id == TABLE_ID
    }

    pub(super) fn to_api(&self) -> TransactAction {
        let (table, key) = (&*self.target.place.table_name, self.target.item.attributes());
        let write = |input, pad| requests::write(table, &key, input, pad).expect("a write");
        match self.change {
            Change::Write(input, pad) => match write(input, pad) {
                Write::Put(put) => put.into(),
                Write::Update(update) => update.into(),
                Write::Delete(delete) => delete.into(),
            },
            Change::Check(expected) => {
                let Write::Delete(delete) = write(Input::DeleteIf { expected }, 0) else {
                    unreachable!("the input deletes");
                };
                let condition = delete.condition_expression.unwrap_or_default();
                let mut check = ConditionCheck::new(table, delete.key, condition);
                check.expression_attribute_names = delete.expression_attribute_names;
                check.expression_attribute_values = delete.expression_attribute_values;
                check.return_old_on_condition_failure = true;
                check.into()
            }
            Change::Expiring { id, ends } => {
                let mut item = requests::item(&key, id, 0);
                item.insert(EXPIRY_ATTRIBUTE.to_owned(), (ends as i64).into());
                PutItem { item: EncodedItem::encode(&item), ..PutItem::default() }.into()
            }
        }
    }

    /// The accesses of the action, if it takes effect.
    pub(super) fn accesses(&self) -> Vec<(usize, Access)> {
        let accesses = match self.change {
            Change::Write(Input::Put { id, .. }, _) => vec![Access::Put { id }],
            Change::Write(Input::PutIf { id, expected }, _) => {
                vec![Access::Read(expected), Access::Put { id }]
            }
            Change::Write(Input::Add { id, amount }, _) => vec![Access::Add { id, amount }],
            Change::Write(Input::DeleteIf { expected: Some(of) }, _) => vec![Access::Delete { of }],
            Change::Write(input, _) => unreachable!("this workload does not draw {input:?}"),
            Change::Check(expected) => vec![Access::Read(expected)],
            Change::Expiring { .. } => Vec::new(),
        };
        accesses.into_iter().map(|access| (self.target.number, access)).collect()
    }
}

impl WorldHandle {
    /// The current partition of each item.
    pub(super) async fn owners(&self, targets: &[&Target]) -> Vec<GroupId> {
        let items: Vec<_> = targets.iter().map(|it| (it.item.group, it.place.hash)).collect();
        if !self.has_splits {
            return items.iter().map(|it| it.0).collect();
        }
        self.with(move |world| {
            items.iter().map(|it| world.invariants.splits.owner(it.0, it.1)).collect()
        })
        .await
    }
}

/// The items of a transaction, divided by partition. The first share is the home's.
pub(super) struct Shares<'a> {
    targets: Vec<&'a Target>,
    /// The positions in `targets` of each share's items.
    shares: Vec<Vec<usize>>,
}

impl<'a> Shares<'a> {
    pub(super) async fn of(world: &WorldHandle, targets: Vec<&'a Target>) -> Self {
        let (groups, mut shares) = (world.owners(&targets).await, Vec::<Vec<usize>>::new());
        for (at, group) in groups.iter().enumerate() {
            match shares.iter_mut().find(|it| groups[it[0]] == *group) {
                Some(share) => share.push(at),
                None => shares.push(vec![at]),
            }
        }
        Self { targets, shares }
    }

    /// Builds the transaction. `work` gets the positions of a share's items.
    pub(super) fn transaction(
        &self,
        token: Option<u64>,
        work: impl Fn(&[usize]) -> Work,
    ) -> Transaction {
        let mut shares = self.shares.iter().map(|share| Share {
            place: self.targets[share[0]].place.clone(),
            more_hashes: share[1..].iter().map(|at| self.targets[*at].place.hash).collect(),
            work: work(share),
        });
        let token = token.map(|it| Token { text: it.to_string().into(), fingerprint: it.into() });
        let home = shares.next().expect("a transaction has an item");
        Transaction { home, others: shares.collect(), token, is_token_shared: false }
    }

    /// Pairs the results of all shares with their items.
    pub(super) fn pair(
        &self,
        results: Vec<Results>,
    ) -> impl Iterator<Item = (&'a Target, <Results as IntoIterator>::Item)> {
        let counts = results.iter().map(Vec::len);
        assert!(counts.eq(self.shares.iter().map(Vec::len)), "each action has a result");
        let targets = self.shares.iter().flatten().map(|at| self.targets[*at]);
        targets.zip(results.into_iter().flatten())
    }
}
