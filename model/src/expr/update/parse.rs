//! Parses an update expression into sections and actions, without resolving placeholders.

use crate::error::Result;
use crate::expr::ExpressionKind;
use crate::expr::condition::Comparator;
use crate::expr::lexer::{Cursor, TokenKind};
use crate::expr::syntax::{CallContext, RawPath, Syntax, Term};

/// The keywords of updates, which start its sections.
const KEYWORDS: [&str; 4] = ["SET", "REMOVE", "ADD", "DELETE"];

/// A keyword and its actions, with unresolved operands.
pub(super) struct RawSection<'a> {
    pub(super) section: Section,
    pub(super) actions: Vec<RawAction<'a>>,
}

pub(super) struct RawAction<'a> {
    pub(super) path: RawPath<'a>,
    /// The operator in the value of a SET action, if any.
    pub(super) operator: Option<Operator>,
    /// The action's operands: none for `REMOVE`, one for `ADD` and `DELETE`, and one or two for
    /// `SET`.
    pub(super) terms: Vec<Term<'a>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Section {
    Set,
    Remove,
    Add,
    Delete,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    Plus,
    Minus,
}

impl Section {
    const ALL: [Self; 4] = [Self::Set, Self::Remove, Self::Add, Self::Delete];

    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Set => "SET",
            Self::Remove => "REMOVE",
            Self::Add => "ADD",
            Self::Delete => "DELETE",
        }
    }
}

impl Operator {
    pub(super) const fn symbol(self) -> &'static str {
        match self {
            Self::Plus => "+",
            Self::Minus => "-",
        }
    }
}

/// Parses an update to its sections, in the order of the text.
pub(super) fn parse(text: &str) -> Result<Vec<RawSection<'_>>> {
    let kind = ExpressionKind::Update;
    let mut syntax = Syntax::new(Cursor::new(kind, text)?, &KEYWORDS);
    let mut sections = Vec::new();
    while syntax.cursor.peek().kind != TokenKind::End {
        let section = section(&mut syntax)?;
        let mut actions = vec![action(&mut syntax, section)?];
        while syntax.cursor.take(TokenKind::Comma) {
            actions.push(action(&mut syntax, section)?);
        }
        sections.push(RawSection { section, actions });
    }
    if syntax.redundant_parentheses {
        return Err(kind.invalid("The expression has redundant parentheses;"));
    }
    Ok(sections)
}

fn section(syntax: &mut Syntax<'_>) -> Result<Section> {
    let found = Section::ALL.into_iter().find(|section| syntax.cursor.take_keyword(section.name()));
    found.ok_or_else(|| syntax.cursor.syntax_error())
}

fn action<'a>(syntax: &mut Syntax<'a>, section: Section) -> Result<RawAction<'a>> {
    let path = syntax.path()?;
    let mut operator = None;
    match section {
        Section::Remove => {}
        Section::Set => {
            syntax.cursor.expect(TokenKind::Compare(Comparator::Equal))?;
            operator = set_value(syntax)?;
        }
        Section::Add | Section::Delete => {
            let value = syntax.cursor.expect(TokenKind::ValueRef)?;
            syntax.terms.push(Term::Value(value.text));
        }
    }
    Ok(RawAction { path, operator, terms: std::mem::take(&mut syntax.terms) })
}

/// Parses the value of a SET action: one operand, or two with an operator between them. The
/// operands and the whole value can be in parentheses.
fn set_value(syntax: &mut Syntax<'_>) -> Result<Option<Operator>> {
    let mut open = 0;
    while syntax.cursor.take(TokenKind::Open) {
        open += 1;
    }
    if syntax.at_call() {
        syntax.operand(CallContext::Value)?;
    } else {
        syntax.simple_operand()?;
    }
    close(syntax, &mut open);
    let operator = match syntax.cursor.peek().kind {
        TokenKind::Plus => Some(Operator::Plus),
        TokenKind::Minus => Some(Operator::Minus),
        _ => None,
    };
    if operator.is_some() {
        syntax.cursor.next();
        if let Some(Term::Call(call)) = syntax.terms.first_mut() {
            call.context = CallContext::Operand;
        }
        syntax.operand(CallContext::Operand)?;
        close(syntax, &mut open);
    }
    if open > 0 { Err(syntax.cursor.syntax_error()) } else { Ok(operator) }
}

/// Consumes up to `open` closing parentheses, and decreases `open` for each. Two in a row count as
/// redundant.
fn close(syntax: &mut Syntax<'_>, open: &mut usize) {
    let mut closed = 0;
    while *open > 0 && syntax.cursor.take(TokenKind::Close) {
        *open -= 1;
        closed += 1;
    }
    syntax.redundant_parentheses |= closed > 1;
}
