//! Parses a condition to its raw form: the steps of the program, with unresolved operands.
//!
//! Operators wait on a stack until their operands are complete, so precedence (`NOT` before `AND`
//! before `OR`) and parentheses need no recursion. Parentheses can enclose a condition, `(a = b)`,
//! or an operand, `(a) = b`. Only the token after the closing parenthesis shows which it is.

use super::Comparator;
use crate::error::Result;
use crate::expr::ExpressionKind;
use crate::expr::lexer::{Cursor, TokenKind};
use crate::expr::syntax::{CallContext, Syntax, Term};

/// The keywords of conditions.
const KEYWORDS: [&str; 5] = ["AND", "OR", "NOT", "BETWEEN", "IN"];

/// A parsed condition with unresolved operands.
pub(super) struct RawCondition<'a> {
    pub(super) steps: Vec<RawStep>,
    /// The operands of all tests, in order.
    pub(super) terms: Vec<Term<'a>>,
}

#[derive(Clone, Copy)]
pub(super) enum RawStep {
    Test(RawTest),
    Not,
    SkipIfFalse(usize),
    SkipIfTrue(usize),
}

/// A comparison or function call. Its operands are stored separately, in `RawCondition::terms`.
#[derive(Clone, Copy)]
pub(super) enum RawTest {
    Compare(Comparator),
    Between,
    /// An `IN` test, with the number of operands in its list.
    In(usize),
    /// A function call.
    Call,
}

/// An operator whose right operand is incomplete, or an open parenthesis.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum PendingOperator {
    Not,
    /// An `AND`, with the index of its `SkipIfFalse` step. The jump target is filled in when the
    /// right operand is complete.
    And(usize),
    /// An `OR`, with the index of its `SkipIfTrue` step. The jump target is filled in when the
    /// right operand is complete.
    Or(usize),
    /// An opening parenthesis that has not been closed yet.
    Parenthesis,
}

struct Parser<'a> {
    syntax: Syntax<'a>,
    steps: Vec<RawStep>,
    pending: Vec<PendingOperator>,
    /// For each open parenthesis, whether it directly contains an `AND`, `OR` or `NOT`.
    combined: Vec<bool>,
    /// Whether the condition just parsed is enclosed in parentheses. Used to detect redundant ones,
    /// as in `((a = b))`.
    in_parentheses: bool,
}

pub(super) fn parse(kind: ExpressionKind, text: &str) -> Result<RawCondition<'_>> {
    let syntax = Syntax::new(Cursor::new(kind, text)?, &KEYWORDS).with_paths_in_parentheses();
    let mut parser = Parser {
        syntax,
        steps: Vec::new(),
        pending: Vec::new(),
        combined: Vec::new(),
        in_parentheses: false,
    };
    parser.condition()?;
    if parser.syntax.redundant_parentheses {
        return Err(kind.invalid("The expression has redundant parentheses;"));
    }
    Ok(RawCondition { steps: parser.steps, terms: parser.syntax.terms })
}

impl Parser<'_> {
    fn condition(&mut self) -> Result<()> {
        loop {
            self.open()?;
            self.test()?;
            while self.close() {}
            if self.syntax.cursor.take_keyword("AND") {
                self.complete_operators(PendingOperator::And(usize::MAX));
                self.push_operator(PendingOperator::And(self.steps.len()));
                self.steps.push(RawStep::SkipIfFalse(usize::MAX));
            } else if self.syntax.cursor.take_keyword("OR") {
                self.complete_operators(PendingOperator::Or(usize::MAX));
                self.push_operator(PendingOperator::Or(self.steps.len()));
                self.steps.push(RawStep::SkipIfTrue(usize::MAX));
            } else if self.syntax.cursor.peek().kind == TokenKind::End && self.combined.is_empty() {
                self.complete_operators(PendingOperator::Or(usize::MAX));
                return Ok(());
            } else {
                return Err(self.syntax.cursor.syntax_error());
            }
        }
    }

    /// Reads the parentheses and `NOT`s before a test.
    fn open(&mut self) -> Result<()> {
        loop {
            if self.syntax.cursor.take_keyword("NOT") {
                self.push_operator(PendingOperator::Not);
            } else if self.syntax.cursor.take(TokenKind::Open) {
                self.pending.push(PendingOperator::Parenthesis);
                self.combined.push(false);
            } else {
                return Ok(());
            }
        }
    }

    /// Closes a parenthesis, if one is open and the next token closes it.
    fn close(&mut self) -> bool {
        if self.combined.is_empty() || !self.syntax.cursor.take(TokenKind::Close) {
            return false;
        }
        self.complete_operators(PendingOperator::Or(usize::MAX));
        self.pending.pop();
        let combined = self.combined.pop().unwrap_or_default();
        self.syntax.redundant_parentheses |= self.in_parentheses && !combined;
        self.in_parentheses = true;
        true
    }

    /// Reads a comparison or function.
    fn test(&mut self) -> Result<()> {
        let call = self.syntax.at_call().then_some(self.syntax.terms.len());
        if call.is_some() {
            self.syntax.operand(CallContext::Condition)?;
        } else {
            self.syntax.simple_operand()?;
        }
        self.in_parentheses = false;
        // Close any parentheses that enclose only the first operand or function call, as in
        // `(a) = b`.
        while self.pending.last() == Some(&PendingOperator::Parenthesis) && self.close() {
            if call.is_none() && self.syntax.continue_path()? {
                self.in_parentheses = false;
            }
        }
        match (self.comparison()?, call) {
            (Some(test), call) => {
                if let Some(Term::Call(call)) = call.and_then(|at| self.syntax.terms.get_mut(at)) {
                    call.context = CallContext::Operand;
                }
                self.steps.push(RawStep::Test(test));
                self.in_parentheses = false;
            }
            (None, Some(_)) => self.steps.push(RawStep::Test(RawTest::Call)),
            (None, None) => return Err(self.syntax.cursor.syntax_error()),
        }
        Ok(())
    }

    /// Reads the rest of a comparison. `None` if the operand is not followed by an operator.
    fn comparison(&mut self) -> Result<Option<RawTest>> {
        let token = self.syntax.cursor.peek();
        let comparator = match token.kind {
            TokenKind::Compare(comparator) => comparator,
            _ if token.is("BETWEEN") => return self.between().map(Some),
            _ if token.is("IN") => return self.in_list().map(Some),
            _ => return Ok(None),
        };
        self.syntax.cursor.next();
        self.syntax.operand(CallContext::Operand)?;
        Ok(Some(RawTest::Compare(comparator)))
    }

    fn between(&mut self) -> Result<RawTest> {
        self.syntax.cursor.next();
        self.syntax.operand(CallContext::Operand)?;
        if !self.syntax.cursor.take_keyword("AND") {
            return Err(self.syntax.cursor.syntax_error());
        }
        self.syntax.operand(CallContext::Operand)?;
        Ok(RawTest::Between)
    }

    fn in_list(&mut self) -> Result<RawTest> {
        self.syntax.cursor.next();
        self.syntax.cursor.expect(TokenKind::Open)?;
        let mut operands = 0;
        loop {
            self.syntax.operand(CallContext::Operand)?;
            operands += 1;
            if !self.syntax.cursor.take(TokenKind::Comma) {
                self.syntax.cursor.expect(TokenKind::Close)?;
                return Ok(RawTest::In(operands));
            }
        }
    }

    /// Puts an operator on the stack until its right operand is complete.
    fn push_operator(&mut self, operator: PendingOperator) {
        self.pending.push(operator);
        if let Some(combined) = self.combined.last_mut() {
            *combined = true;
        }
    }

    /// Completes the pending operators that bind at least as tightly as `limit`. The step index in
    /// `limit` is ignored.
    fn complete_operators(&mut self, limit: PendingOperator) {
        while let Some(&operator) = self.pending.last().filter(|operator| **operator <= limit) {
            self.pending.pop();
            let here = self.steps.len();
            match operator {
                PendingOperator::Not => self.steps.push(RawStep::Not),
                PendingOperator::And(skip) => self.patch(skip, RawStep::SkipIfFalse(here)),
                PendingOperator::Or(skip) => self.patch(skip, RawStep::SkipIfTrue(here)),
                PendingOperator::Parenthesis => return,
            }
        }
    }

    fn patch(&mut self, at: usize, step: RawStep) {
        if let Some(slot) = self.steps.get_mut(at) {
            *slot = step;
        }
    }
}
