//! The answers that the tellers got, and their comparison with the items at the end.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::Path;

use serde::Serialize;

pub(super) const ACCOUNTS: usize = 12;
pub(super) const OPENING_BALANCE: i64 = 100;

/// The attributes of an account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Account {
    pub(super) balance: i64,
    pub(super) visits: i64,
}

/// What a teller knows about a write. Of several calls, the greatest outcome counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) enum Outcome {
    Refused,
    Uncertain,
    Applied,
}

impl Outcome {
    /// How often such a write may have been applied.
    const fn times(self) -> RangeInclusive<i64> {
        match self {
            Self::Refused => 0..=0,
            Self::Uncertain => 0..=1,
            Self::Applied => 1..=1,
        }
    }
}

#[derive(Debug, Serialize)]
struct Transfer {
    /// The accounts, each with the amount that it receives.
    moves: Vec<(usize, i64)>,
    outcome: Outcome,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Ledger {
    /// The position of a transfer is its id.
    transfers: Vec<Transfer>,
    pub(super) visits: Vec<(usize, Outcome)>,
    /// The number of audits that have passed.
    pub(super) audits: usize,
    /// Answers that were wrong by themselves.
    pub(super) violations: Vec<String>,
}

/// Checks accounts that were read at one point in time.
pub(super) fn check_audit(accounts: &[Account]) -> Result<(), String> {
    let balances: Vec<_> = accounts.iter().map(|account| account.balance).collect();
    let (sum, expected) = (balances.iter().sum::<i64>(), ACCOUNTS as i64 * OPENING_BALANCE);
    if sum != expected || balances.iter().any(|balance| *balance < 0) {
        return Err(format!("an audit found {balances:?}, which is {sum} of {expected}"));
    }
    Ok(())
}

impl Ledger {
    /// Records a transfer before it is sent, and returns its id.
    pub(super) fn begin_transfer(&mut self, moves: Vec<(usize, i64)>) -> usize {
        self.transfers.push(Transfer { moves, outcome: Outcome::Uncertain });
        self.transfers.len() - 1
    }

    pub(super) fn end_transfer(&mut self, id: usize, outcome: Outcome) {
        self.transfers[id].outcome = outcome;
    }

    /// The numbers of successful transfers and audits.
    pub(super) fn progress(&self) -> (usize, usize) {
        (self.count(Outcome::Applied), self.audits)
    }

    fn count(&self, outcome: Outcome) -> usize {
        self.transfers.iter().filter(|transfer| transfer.outcome == outcome).count()
    }

    pub(super) fn save(&self, dir: &Path) -> std::io::Result<()> {
        std::fs::write(dir.join("ledger.json"), serde_json::to_vec(self)?)
    }

    pub(super) fn check_answers(&self) -> Result<(), String> {
        let count = self.violations.len();
        let report = |first| Err(format!("{count} wrong answers in the bank, such as: {first}"));
        self.violations.first().map_or(Ok(()), report)
    }

    /// Checks that each write was applied as often as its answer allows, and that the balances are
    /// the sum of exactly the transfers with receipts. Returns a summary.
    pub(super) fn check(
        &self,
        accounts: &[Account],
        receipts: &BTreeMap<usize, i64>,
    ) -> Result<String, String> {
        check_audit(accounts)?;
        let mut balances = [OPENING_BALANCE; ACCOUNTS];
        for (id, transfer) in self.transfers.iter().enumerate() {
            let times = receipts.get(&id).copied().unwrap_or(0);
            if !transfer.outcome.times().contains(&times) {
                return Err(format!("transfer {id} was applied {times} times: {transfer:?}"));
            }
            for (account, amount) in &transfer.moves {
                balances[*account] += times * amount;
            }
        }
        for (number, (account, balance)) in accounts.iter().zip(balances).enumerate() {
            let visits = self.visits.iter().filter(|(visited, _)| *visited == number);
            let (least, most) = visits
                .map(|(_, outcome)| outcome.times())
                .fold((0, 0), |sum, it| (sum.0 + it.start(), sum.1 + it.end()));
            if account.balance != balance || !(least..=most).contains(&account.visits) {
                return Err(format!(
                    "account {number} is {account:?}, but should have a balance of {balance} and \
                     {least} to {most} visits"
                ));
            }
        }
        let [applied, refused, uncertain] =
            [Outcome::Applied, Outcome::Refused, Outcome::Uncertain].map(|it| self.count(it));
        Ok(format!(
            "{applied} transfers applied once, {refused} refused, {uncertain} with an unknown \
             outcome; {} audits passed",
            self.audits
        ))
    }
}
