//! The syntax that all expressions share: document paths, placeholders and function calls.
//!
//! Operands are parsed into a list of [`Term`]s in the order of the text. A function call is
//! followed by its arguments. So building, reading and dropping the list needs no recursion.

use super::lexer::{Cursor, Token, TokenKind};
use crate::error::Result;

/// An operand or the start of one. Placeholders are not resolved yet.
#[derive(Debug)]
pub(super) enum Term<'a> {
    /// A document path.
    Path(RawPath<'a>),
    /// A `:value` placeholder.
    Value(&'a str),
    /// A function. The next operands in the list are its arguments.
    Call(RawCall<'a>),
}

/// A function call before its name is checked.
#[derive(Debug)]
pub(super) struct RawCall<'a> {
    pub(super) name: &'a str,
    pub(super) arguments: usize,
    pub(super) context: CallContext,
}

/// The context of a function call. It decides whether the function is allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallContext {
    /// The call is used as a condition, as in `NOT f(a)`.
    Condition,
    /// The call is the whole value of a SET action, as in `SET a = f(b)`.
    Value,
    /// The call is an operand of an operator, as in `f(a) < b`.
    Operand,
    /// The call is an argument of another function, as in `g(f(a))`.
    Argument,
}

/// A document path before its placeholders are resolved. The first element is a name or a `#name`
/// placeholder.
#[derive(Debug)]
pub(super) struct RawPath<'a> {
    pub(super) elements: Vec<RawElement<'a>>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum RawElement<'a> {
    Name(&'a str),
    NameRef(&'a str),
    Index(&'a str),
}

/// An open parenthesis or function call that encloses the operand being parsed.
enum Frame {
    /// A grouping parenthesis that has not been closed yet.
    Parenthesis,
    /// The function call with this index in `terms`.
    Call(usize),
}

/// Parses paths and operands.
#[derive(Debug)]
pub(super) struct Syntax<'a> {
    pub(super) cursor: Cursor<'a>,
    pub(super) terms: Vec<Term<'a>>,
    /// Whether the text has double parentheses around the same operand or condition.
    pub(super) redundant_parentheses: bool,
    /// Words that are not allowed as names in a path.
    keywords: &'static [&'static str],
    /// Whether `(a.b).c` is a valid path.
    paths_in_parentheses: bool,
}

impl<'a> Syntax<'a> {
    pub(super) fn new(cursor: Cursor<'a>, keywords: &'static [&'static str]) -> Self {
        Self {
            cursor,
            terms: Vec::new(),
            redundant_parentheses: false,
            keywords,
            paths_in_parentheses: false,
        }
    }

    /// Accepts `(a.b).c` as a path. Only conditions allow this.
    pub(super) fn with_paths_in_parentheses(mut self) -> Self {
        self.paths_in_parentheses = true;
        self
    }

    /// Parses one operand in this context.
    pub(super) fn operand(&mut self, context: CallContext) -> Result<()> {
        let mut frames = Vec::new();
        loop {
            self.open_operand(context, &mut frames)?;
            if self.close_operand(&mut frames)? {
                return Ok(());
            }
        }
    }

    /// Parses parentheses and function names, up to and including the first path or value.
    fn open_operand(&mut self, context: CallContext, frames: &mut Vec<Frame>) -> Result<()> {
        loop {
            if self.cursor.take(TokenKind::Open) {
                frames.push(Frame::Parenthesis);
            } else if self.at_call() {
                let within_call = frames.iter().any(|frame| matches!(frame, Frame::Call(_)));
                frames.push(Frame::Call(self.terms.len()));
                self.call_head(if within_call { CallContext::Argument } else { context });
            } else {
                return self.simple_operand();
            }
        }
    }

    /// Parses the tokens that end an operand. Returns false if another argument follows.
    fn close_operand(&mut self, frames: &mut Vec<Frame>) -> Result<bool> {
        let mut in_parentheses = false;
        let mut is_path = matches!(self.terms.last(), Some(Term::Path(_)));
        loop {
            match frames.last() {
                None => return Ok(true),
                Some(Frame::Parenthesis) => {
                    self.cursor.expect(TokenKind::Close)?;
                    self.redundant_parentheses |= in_parentheses;
                    in_parentheses = !(is_path && self.continue_path()?);
                }
                Some(&Frame::Call(call)) => {
                    self.count_argument(call);
                    if self.cursor.take(TokenKind::Comma) {
                        return Ok(false);
                    }
                    self.cursor.expect(TokenKind::Close)?;
                    (in_parentheses, is_path) = (false, false);
                }
            }
            frames.pop();
        }
    }

    /// Parses a path or a value.
    pub(super) fn simple_operand(&mut self) -> Result<()> {
        let term = match self.cursor.peek().kind {
            TokenKind::ValueRef => Term::Value(self.cursor.next().text),
            _ => Term::Path(self.path()?),
        };
        self.terms.push(term);
        Ok(())
    }

    /// Whether the next tokens start a function call.
    pub(super) fn at_call(&self) -> bool {
        let token = self.cursor.peek();
        token.kind == TokenKind::Word
            && !self.is_keyword(&token)
            && self.cursor.peek_second().kind == TokenKind::Open
    }

    /// Parses a function's name and its opening parenthesis.
    fn call_head(&mut self, context: CallContext) {
        let name = self.cursor.next().text;
        self.cursor.next();
        self.terms.push(Term::Call(RawCall { name, arguments: 0, context }));
    }

    fn count_argument(&mut self, call: usize) {
        if let Some(Term::Call(call)) = self.terms.get_mut(call) {
            call.arguments += 1;
        }
    }

    /// Parses a document path.
    pub(super) fn path(&mut self) -> Result<RawPath<'a>> {
        let mut elements = vec![self.name()?];
        self.more_elements(&mut elements)?;
        Ok(RawPath { elements })
    }

    /// Parses path elements that follow a closing parenthesis, such as `.c` in `(a.b).c`. Returns
    /// whether it found any.
    pub(super) fn continue_path(&mut self) -> Result<bool> {
        let next = self.cursor.peek().kind;
        if !self.paths_in_parentheses || !matches!(next, TokenKind::Dot | TokenKind::OpenBracket) {
            return Ok(false);
        }
        let Some(Term::Path(mut path)) = self.terms.pop() else {
            return Err(self.cursor.syntax_error());
        };
        self.more_elements(&mut path.elements)?;
        self.terms.push(Term::Path(path));
        Ok(true)
    }

    fn more_elements(&mut self, elements: &mut Vec<RawElement<'a>>) -> Result<()> {
        loop {
            if self.cursor.take(TokenKind::Dot) {
                elements.push(self.name()?);
            } else if self.cursor.take(TokenKind::OpenBracket) {
                let index = self.cursor.expect(TokenKind::Integer)?;
                elements.push(RawElement::Index(index.text));
                self.cursor.expect(TokenKind::CloseBracket)?;
            } else {
                return Ok(());
            }
        }
    }

    fn name(&mut self) -> Result<RawElement<'a>> {
        let token = self.cursor.peek();
        match token.kind {
            TokenKind::Word if !self.is_keyword(&token) => {
                Ok(RawElement::Name(self.cursor.next().text))
            }
            TokenKind::NameRef => Ok(RawElement::NameRef(self.cursor.next().text)),
            _ => Err(self.cursor.syntax_error()),
        }
    }

    fn is_keyword(&self, token: &Token<'_>) -> bool {
        self.keywords.iter().any(|keyword| token.is(keyword))
    }
}
