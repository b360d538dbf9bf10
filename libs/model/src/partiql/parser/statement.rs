//! The four statements, and `EXISTS`.

use crate::expression::DocumentPath;
use crate::operations::ReturnValues;
use crate::partiql::ast::{
    Condition, Delete, Insert, OrderBy, Select, Statement, Update, column_name,
};
use crate::partiql::lexer::{Token, TokenKind};
use crate::value::{AttributeValue, Item};

use super::keywords::is_keyword;
use super::{ApiError, Parsed, Parser, malformed};

/// The message for an `UPDATE` or `DELETE` that does not name its item.
pub(in crate::partiql) const KEY_REQUIRED: &str =
    "Where clause does not contain a mandatory equality on all key attributes";

impl Parser<'_> {
    pub(super) fn statement(&mut self) -> Parsed<Statement> {
        if self.at_function_named("EXISTS") {
            self.bump();
            self.expect("(")?;
            self.expect_word("SELECT")?;
            let select = self.select()?;
            self.expect(")")?;
            return Ok(Statement::Exists(select));
        }
        if self.eat_word("SELECT") {
            self.select().map(Statement::Select)
        } else if self.eat_word("INSERT") {
            self.insert().map(Statement::Insert)
        } else if self.eat_word("UPDATE") {
            self.update().map(Statement::Update)
        } else if self.eat_word("DELETE") {
            self.delete().map(Statement::Delete)
        } else if self.eat_word("FROM") {
            self.update_from().map(Statement::Update)
        } else {
            Err(self.refuse_statement())
        }
    }

    /// The error for a text that does not begin like a statement.
    ///
    /// PartiQL reads such a text as an expression, which ends before the next word: `INSRT INTO t`. Only a `FROM`
    /// after an operator continues it, as an update without changes: `SELEC * FROM t`.
    fn refuse_statement(&mut self) -> ApiError {
        for (verb, name) in [("CREATE", "Create"), ("DROP", "Drop")] {
            if self.eat_word(verb) {
                let things = [("TABLE", "Table"), ("INDEX", "Index")];
                let thing = things.iter().find(|(word, _)| self.at_word(word));
                return match thing {
                    Some((_, thing)) => {
                        ApiError::validation(format!("Unsupported operation: {name}{thing}"))
                    }
                    None => self.unexpected_term(),
                };
            }
        }
        while self.peek().kind != TokenKind::End && !self.at_word("FROM") {
            if let Err(error) = self.column_term() {
                return error;
            }
            if self.peek().kind == TokenKind::End {
                break;
            }
            if !self.at_arithmetic() {
                return malformed("Unexpected token after expression");
            }
            self.bump();
        }
        malformed("Expected data manipulation")
    }

    fn select(&mut self) -> Parsed<Select> {
        if self.eat_word("DISTINCT") {
            let place = self.place(&self.peek());
            self.note(format!("Unsupported clause: DISTINCT at {place}"));
        }
        let columns = self.columns()?;
        if !self.eat_word("FROM") {
            return Err(malformed("Expected FROM after SELECT list"));
        }
        let (table, index) = self.table()?;
        self.only_source()?;
        let condition = self.optional_condition()?;
        let order_by = self.clauses_after_where()?;
        Ok(Select { columns, table, index, condition, order_by })
    }

    /// Reads the columns of `SELECT`; none for `*`.
    fn columns(&mut self) -> Parsed<Vec<DocumentPath>> {
        if self.at_word("FROM") || self.peek().kind == TokenKind::End {
            return Err(malformed("Cannot have empty SELECT list"));
        }
        let mut columns = Vec::new();
        let mut all = false;
        let mut count = 0_usize;
        loop {
            if self.eat("*") {
                all = true;
            } else {
                columns.extend(self.column()?);
            }
            count += 1;
            if !self.eat(",") {
                break;
            }
        }
        if all && count > 1 {
            self.note("Other attributes should not be present in the projection when '*' is used.");
        }
        let mut names: Vec<String> = columns.iter().map(column_name).collect();
        names.sort_unstable();
        let repeated = names.iter().zip(names.iter().skip(1)).find(|(name, next)| name == next);
        if let Some((name, _)) = repeated {
            self.note(format!("Duplicate identifiers in select clause: {name}"));
        }
        Ok(if all { Vec::new() } else { columns })
    }

    /// Reads one column. Only attributes can be selected: for anything else a mistake is noted and the result is
    /// `None`.
    fn column(&mut self) -> Parsed<Option<DocumentPath>> {
        let mut column = self.column_term()?;
        while self.at_arithmetic() {
            let operator = self.bump();
            self.note_no_column(&operator);
            self.column_term()?;
            column = None;
        }
        if self.eat_word("AS") || self.at_name() {
            let place = self.place(&self.peek());
            self.name()?;
            self.note(format!("Unsupported clause: AS at {place}"));
        }
        Ok(column)
    }

    fn column_term(&mut self) -> Parsed<Option<DocumentPath>> {
        let token = self.peek();
        if self.at_function() {
            self.bump();
            self.skip_brackets()?;
        } else if self.at_name() {
            return self.path().map(Some);
        } else {
            self.value()?;
        }
        self.note_no_column(&token);
        Ok(None)
    }

    fn note_no_column(&mut self, token: &Token<'_>) {
        let place = self.place(token);
        self.note(format!("Unexpected path component at {place}"));
    }

    /// `table` or `table.index`.
    fn table(&mut self) -> Parsed<(String, Option<String>)> {
        let table = self.name()?;
        let index = if self.eat(".") { Some(self.member_name()?) } else { None };
        if table.is_empty() || index.as_ref().is_some_and(String::is_empty) {
            self.note("Path component cannot be an empty string");
        }
        if self.at(".") {
            return Err(ApiError::validation(
                "A path may contain at most 2 components in the FROM clause",
            ));
        }
        Ok((table, index))
    }

    /// Refuses aliases and further tables, which PartiQL allows and the service does not.
    fn only_source(&mut self) -> Parsed<()> {
        if self.at("[") {
            return Err(ApiError::validation("Unexpected from source"));
        }
        let is_renamed = self.eat_word("AS") || self.at_name();
        if is_renamed {
            self.name()?;
        }
        let joins = ["JOIN", "INNER", "LEFT", "RIGHT", "FULL", "OUTER", "CROSS"];
        if self.at(",") || joins.iter().any(|word| self.at_word(word)) {
            return Err(ApiError::validation("FROM clause may only contain a single table name"));
        }
        if is_renamed {
            self.note("Aliasing is not supported");
        }
        Ok(())
    }

    /// Reads `ORDER BY` after the condition of a `SELECT`. Other clauses of SQL are refused.
    fn clauses_after_where(&mut self) -> Parsed<Vec<OrderBy>> {
        for clause in ["GROUP", "HAVING"] {
            if self.eat_word(clause) {
                let words = if self.eat_word("BY") { " BY" } else { "" };
                let place = self.place(&self.peek());
                return Err(ApiError::validation(format!(
                    "Unsupported clause: {clause}{words} at {place}"
                )));
            }
        }
        let order_by = if self.eat_word("ORDER") {
            if !self.eat_word("BY") {
                return Err(malformed("Expected BY"));
            }
            self.order_by()?
        } else {
            Vec::new()
        };
        for clause in ["LIMIT", "OFFSET"] {
            if self.eat_word(clause) {
                let place = self.place(&self.peek());
                self.value()?;
                self.note(format!("Unsupported clause: {clause} at {place}"));
            }
        }
        Ok(order_by)
    }

    fn order_by(&mut self) -> Parsed<Vec<OrderBy>> {
        let mut keys = Vec::new();
        loop {
            let path = self.path()?;
            let descending = self.eat_word("DESC");
            if !descending {
                self.eat_word("ASC");
            }
            // A key is never null, so this changes nothing.
            if self.eat_word("NULLS") && !self.eat_word("FIRST") {
                self.expect_word("LAST")?;
            }
            if path.is_nested() {
                self.note(format!(
                    "Attribute {} in ORDER BY clause must be part of the primary key",
                    column_name(&path)
                ));
            }
            keys.push(OrderBy { attribute: path.attribute().to_owned(), descending });
            if !self.eat(",") {
                return Ok(keys);
            }
        }
    }

    fn insert(&mut self) -> Parsed<Insert> {
        self.expect_word("INTO")?;
        self.expect_target()?;
        let place = self.place(&self.peek());
        let table = self.name()?;
        if self.at(".") {
            return Err(ApiError::validation(format!(
                "FROM clause may only contain a single table name in data manipulation statements at \
                 {place}"
            )));
        }
        if table.is_empty() {
            self.note("Path component cannot be an empty string");
        }
        if self.at("(") {
            return Err(self.refuse_columns());
        }
        if !self.eat_word("VALUE") {
            return Err(self.unexpected_term());
        }
        let item = if self.eat("?") {
            self.whole_item()
        } else {
            self.expect("{")?;
            self.item()?
        };
        Ok(Insert { table, item })
    }

    /// Reads the item of `VALUE ?`, which must be a map.
    fn whole_item(&mut self) -> Item {
        match self.parameter() {
            AttributeValue::M(item) => item,
            _ => {
                self.noted.get_or_insert_with(|| malformed("Expected {"));
                Item::new()
            }
        }
    }

    /// The error for `INSERT INTO table (a, b) VALUES …`, which is SQL and not PartiQL. The service reads the
    /// brackets as the value to insert. So it complains about a keyword among the columns, or else about the text
    /// after them.
    fn refuse_columns(&self) -> ApiError {
        let inner = self.tokens.iter().skip(self.position);
        let found = inner
            .take_while(|token| token.text != ")")
            .any(|token| token.kind == TokenKind::Word && is_keyword(token.text));
        malformed(if found { "Unexpected keyword" } else { "Unexpected token after expression" })
    }

    fn update(&mut self) -> Parsed<Update> {
        self.expect_target()?;
        let (table, index) = self.table()?;
        let actions = self.update_actions()?;
        let condition = self.required_condition()?;
        let returning = self.returning()?;
        Ok(Update { table, index, actions, condition, returning })
    }

    /// Reads `FROM table WHERE condition SET …`: an `UPDATE` whose condition comes first.
    fn update_from(&mut self) -> Parsed<Update> {
        let (table, index) = self.table()?;
        self.only_source()?;
        let condition = self.required_condition()?;
        let actions = self.update_actions()?;
        let returning = self.returning()?;
        Ok(Update { table, index, actions, condition, returning })
    }

    fn delete(&mut self) -> Parsed<Delete> {
        if !self.eat_word("FROM") {
            return Err(malformed("Expected FROM after DELETE"));
        }
        self.expect_target()?;
        let (table, index) = self.table()?;
        let condition = self.required_condition()?;
        let returning = self.returning()?;
        if !matches!(returning, ReturnValues::None | ReturnValues::AllOld) {
            self.note(format!(
                "Invalid returning clause: {}. Only RETURNING ALL OLD * is allowed in DELETE \
                 statements.",
                returning_clause(returning)
            ));
        }
        Ok(Delete { table, index, condition, returning })
    }

    fn optional_condition(&mut self) -> Parsed<Option<Condition>> {
        if self.eat_word("WHERE") { self.condition().map(Some) } else { Ok(None) }
    }

    /// Reads the condition of a statement that must name its item.
    fn required_condition(&mut self) -> Parsed<Option<Condition>> {
        let condition = self.optional_condition()?;
        if condition.is_none() {
            self.note(KEY_REQUIRED);
        }
        Ok(condition)
    }

    /// `RETURNING (ALL | MODIFIED) (OLD | NEW) *`.
    fn returning(&mut self) -> Parsed<ReturnValues> {
        if !self.eat_word("RETURNING") {
            return Ok(ReturnValues::None);
        }
        let all = self.eat_word("ALL");
        if !all && !self.eat_word("MODIFIED") {
            return Err(malformed("Expected ALL or MODIFIED in a returning clause."));
        }
        let old = self.eat_word("OLD");
        if !old && !self.eat_word("NEW") {
            return Err(malformed("Expected OLD or NEW in a returning clause."));
        }
        self.expect("*")?;
        Ok(match (all, old) {
            (true, true) => ReturnValues::AllOld,
            (true, false) => ReturnValues::AllNew,
            (false, true) => ReturnValues::UpdatedOld,
            (false, false) => ReturnValues::UpdatedNew,
        })
    }
}

/// The `RETURNING` clause as text.
pub(in crate::partiql) fn returning_clause(returning: ReturnValues) -> &'static str {
    match returning {
        ReturnValues::None => "",
        ReturnValues::AllOld => "RETURNING ALL OLD *",
        ReturnValues::UpdatedOld => "RETURNING MODIFIED OLD *",
        ReturnValues::AllNew => "RETURNING ALL NEW *",
        ReturnValues::UpdatedNew => "RETURNING MODIFIED NEW *",
    }
}
