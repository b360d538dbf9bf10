//! The errors for statements.

use crate::partiql::Statement;
use crate::partiql::ast::Insert;
use crate::value::{AttributeValue, Item};

use super::{n, refusal, s};

fn check(text: &str, expected: &str) {
    assert_eq!(refusal(text, &[]), expected, "{text}");
}

fn check_malformed(text: &str, detail: &str) {
    check(text, &format!("Statement wasn't well formed, can't be processed: {detail}"));
}

#[test]
fn text_that_is_no_statement() {
    check_malformed("SELEC * FROM t", "Expected data manipulation");
    check_malformed("  ", "Expected data manipulation");
    check_malformed("UPDATE t-1 SET a=1 WHERE pk='a'", "Expected data manipulation");
    check_malformed("SELECT FROM t", "Cannot have empty SELECT list");
    check_malformed("SELECT a WHERE b=1", "Expected FROM after SELECT list");
    check_malformed("DELETE t WHERE pk='a'", "Expected FROM after DELETE");
    check_malformed("SELECT * FROM t WHERE", "Unexpected term");
    check_malformed("SELECT * FROM t WHERE a = FROM", "Unexpected keyword");
    check_malformed(
        "SELECT * FROM t; SELECT * FROM t",
        "Unexpected token after semicolon. (Only one query is allowed.)",
    );
    check_malformed("SELECT * FROM t WHERE a=1 b", "Unexpected token after expression");
    check_malformed("SELECT * FROM t WHERE (a=1", "Expected RIGHT_PAREN");
    check_malformed("SELECT * FROM t ORDER pk", "Expected BY");
    for text in ["a =", "a = 1 AND", "a = 1 OR"] {
        check_malformed(
            &format!("SELECT * FROM t WHERE {text}"),
            "Missing right-hand side expression of infix operator",
        );
    }
    check_malformed("UPDATE t REMOVE a, b WHERE pk='a'", "Unexpected token after expression");
    check_malformed("INSERT INTO t VALUE {'a':1,}", "Unexpected term");
    check_malformed(
        "INSERT INTO t VALUE {'a':1} RETURNING ALL OLD *",
        "Unexpected token after expression",
    );
    for text in [
        "SELECT * FROM t WHERE a='x",
        r"SELECT * FROM t WHERE a='it\'s'",
        "SELECT * FROM t /* a",
        "SELECT * FROM t # a",
    ] {
        check_malformed(text, "");
    }
    for text in ["INSRT INTO t VALUE {'a':1}", "EXPLAIN SELECT * FROM t", "5 5"] {
        check_malformed(text, "Unexpected token after expression");
    }
    check_malformed("INSERT INTO t VALUE {'a':<<'a', 'b'}", "Expected RIGHT_DOUBLE_ANGLE_BRACKET");
    check_malformed("INSERT INTO t", "Unexpected term");
    check_malformed("FROM t WHERE pk='a'", "Expected data manipulation");
    check_malformed(
        "DELETE FROM t WHERE pk='a' RETURNING SOME OLD *",
        "Expected ALL or MODIFIED in a returning clause.",
    );
}

#[test]
fn what_partiql_has_and_the_service_has_not() {
    check("SELECT COUNT(*) FROM \"T\"", "Unexpected path component at 1:8:5");
    check("SELECT\n  size(a) FROM t", "Unexpected path component at 2:3:4");
    check("SELECT id FROM dbimp_page LIMIT 5", "Unsupported clause: LIMIT at 1:33:1");
    check("SELECT a AS b FROM t", "Unsupported clause: AS at 1:13:1");
    check("SELECT * FROM t GROUP BY a", "Unsupported clause: GROUP BY at 1:26:1");
    check("SELECT * FROM t, u", "FROM clause may only contain a single table name");
    check("SELECT * FROM t JOIN u ON t.a=u.a", "FROM clause may only contain a single table name");
    for text in ["SELECT * FROM t AS u", "SELECT * FROM t u", "SELECT * FROM t u WHERE a=1"] {
        check(text, "Aliasing is not supported");
    }
    for text in
        ["SELECT * FROM t LEFT JOIN u ON t.a=u.a", "SELECT * FROM t x JOIN u AS y ON x.a=y.a"]
    {
        check(text, "FROM clause may only contain a single table name");
    }
    check("SELECT DISTINCT a FROM t", "Unsupported clause: DISTINCT at 1:17:1");
    check("SELECT n+1 FROM t", "Unexpected path component at 1:9:1");
    check("SELECT 2 * size(n) FROM t", "Unexpected path component at 1:8:1");
    check("SELECT * FROM a.b.c", "A path may contain at most 2 components in the FROM clause");
    check("SELECT * FROM \"\"", "Path component cannot be an empty string");
    check(
        "INSERT INTO \"a\".b VALUE {}",
        "FROM clause may only contain a single table name in data manipulation statements at 1:13:3",
    );
    for (text, operation) in [
        ("DROP TABLE \"t\"", "DropTable"),
        ("create table t", "CreateTable"),
        ("DROP INDEX i ON t", "DropIndex"),
    ] {
        check(text, &format!("Unsupported operation: {operation}"));
    }
    for condition in ["a = MISSING", "a <> missing", "a < MISSING"] {
        check(
            &format!("SELECT * FROM t WHERE {condition}"),
            "MISSING must be compared using IS operator",
        );
    }
    check(
        "SELECT *, a FROM t",
        "Other attributes should not be present in the projection when '*' is used.",
    );
    check("SELECT m.z, z FROM t", "Duplicate identifiers in select clause: z");
    check(
        "SELECT * FROM t WHERE a LIKE 'x'",
        "Unsupported operator in Condition Expression. Operator: LIKE",
    );
    check(
        "SELECT * FROM t WHERE a + 1 > 2",
        "Unsupported operator in Condition Expression. Operator: +",
    );
    check("SELECT * FROM t WHERE made_up(a) = true", "Unrecognized function: made_up at 1:23:7");
    check(
        "SELECT * FROM t WHERE begins_with(a)",
        "Incorrect number of operands for operator or function; operator or function: begins_with, \
         number of operands: 1",
    );
    check(
        "SELECT * FROM t WHERE EXISTS(SELECT * FROM u)",
        "EXISTS can only be used in ExecuteTransaction write requests.",
    );
}

#[test]
fn a_mistake_in_the_text_comes_before_a_mistake_in_its_meaning() {
    check_malformed("SELECT COUNT(*) FROM t WHERE", "Unexpected term");
    check_malformed("SELECT DISTINCT a FROM t WHERE", "Unexpected term");
    check_malformed("SELECT * FROM t WHER a=1", "Unexpected token after expression");
}

#[test]
fn keywords_are_no_names() {
    for text in [
        "INSERT INTO urls (key, secret_key) VALUES (?, ?)",
        "SELECT date FROM t",
        "SELECT a, Count FROM t",
        "SELECT * FROM session",
        "SELECT * FROM t WHERE pk='a' AND size > 1",
        "SELECT * FROM t WHERE pk='a' ORDER BY timestamp",
        "UPDATE t SET a=level WHERE pk='a'",
        "DELETE FROM t WHERE key='a'",
    ] {
        check_malformed(text, "Unexpected keyword");
    }
    for text in [
        "INSERT INTO user VALUE {'pk':'a'}",
        "UPDATE t SET value=1 WHERE pk='a'",
        "UPDATE t REMOVE user WHERE pk='a'",
        "DELETE FROM 't' WHERE pk='a'",
        "UPDATE SET a=1",
    ] {
        check_malformed(text, "Expected identifier for simple path");
    }
    check_malformed("SELECT payload.size FROM t", "Invalid path dot component");
    check_malformed("SELECT * FROM t.level", "Invalid path dot component");
    check_malformed("INSERT INTO t (id, a) VALUES (?, ?)", "Unexpected token after expression");
}

#[test]
fn all_else_is_a_name() {
    for text in [
        "SELECT name, status, data, id, type, year, month, old, new, index FROM items",
        "SELECT \"key\", payload.\"size\" FROM \"user\".\"date\" WHERE \"value\"=1",
        "INSERT INTO t VALUE {'key':'a', 'date':null, 'size':true}",
        "SELECT * FROM t WHERE null_a=NULL AND trueish=TRUE AND keys=1 AND created_date=2",
        "SELECT * FROM t WHERE size(a)>1 AND Size(\"size\")<9",
        "UPDATE t SET a=set_add(a, <<1>>) SET b=if_not_exists(b, 1) WHERE pk='a'",
        "SELECT * FROM t WHERE a IS NULL AND b IS INT AND c IN (1, 2)",
    ] {
        let parsed = Statement::parse(text, &[]);
        assert!(parsed.is_ok(), "{text}: {parsed:?}");
    }
}

#[test]
fn writes_that_name_no_item_or_answer_too_much() {
    let key_required = "Where clause does not contain a mandatory equality on all key attributes";
    check("DELETE FROM t", key_required);
    check("UPDATE t SET a=1", key_required);
    check(
        "DELETE FROM t WHERE pk='a' RETURNING ALL NEW *",
        "Invalid returning clause: RETURNING ALL NEW *. Only RETURNING ALL OLD * is allowed in \
         DELETE statements.",
    );
    check(
        "DELETE FROM t WHERE pk='a' RETURNING MODIFIED OLD *",
        "Invalid returning clause: RETURNING MODIFIED OLD *. Only RETURNING ALL OLD * is allowed in \
         DELETE statements.",
    );
}

#[test]
fn values() {
    check("INSERT INTO t VALUE {'a':<<>>}", "Empty bags are not supported");
    let mixed =
        "Unsupported data type in Bag. DynamoDB only supports either numbers or strings in bags";
    check("INSERT INTO t VALUE {'a':<<1,'a'>>}", mixed);
    check("INSERT INTO t VALUE {'a':<<true>>}", mixed);
    check(
        "INSERT INTO t VALUE {'a':<<'x','y','x'>>}",
        "One or more parameter values were invalid: Input collection [x, y, x] contains duplicates.",
    );
    check(
        "INSERT INTO t VALUE {'a':<<1,1.0>>}",
        "One or more parameter values were invalid: Input collection [1, 1] contains duplicates! \
         under root",
    );
    check(
        "INSERT INTO t VALUE {'pk':'a','l':[1,{'k':?}]}",
        "Unsupported data type: Parameter under key root[1].k at 1:43:1",
    );
    check(
        "INSERT INTO t VALUE {'a':1E126}",
        "Number overflow. Attempting to store a number with magnitude larger than supported range",
    );
    check(
        "INSERT INTO t VALUE {'a':123456789012345678901234567890123456789}",
        "Attempting to store more than 38 significant digits in a Number",
    );
    check(
        "SELECT * FROM t WHERE a = -?",
        "Unsupported operator in Condition Expression. Operator: -",
    );
    check(
        "SELECT l[-1] FROM t",
        "List index is not within the allowable range; index: [-1] at 1:11:1",
    );
    let deep = format!("INSERT INTO t VALUE {{'a':{}{}}}", "[".repeat(33), "]".repeat(33));
    assert!(
        refusal(&deep, &[])
            .starts_with("Nesting Levels have exceeded supported limits under root[0][0]")
    );
}

#[test]
fn parameters_are_counted() {
    let message = "Number of parameters in request and statement don't match.";
    assert_eq!(refusal("SELECT * FROM t WHERE a=? AND b=?", &[n("1")]), message);
    assert_eq!(refusal("SELECT * FROM t WHERE a=?", &[]), message);
    assert!(Statement::parse("SELECT * FROM t WHERE a=?", &[n("1"), n("2")]).is_ok());
}

#[test]
fn a_whole_item_is_a_map() {
    let text = "INSERT INTO t VALUE ?";
    let item = Item::from([("pk".to_owned(), s("a"))]);
    let insert = Statement::parse(text, &[AttributeValue::M(item.clone())]);
    let table = "t".to_owned();
    assert_eq!(insert, Ok(Statement::Insert(Insert { table, item })));
    assert_eq!(
        refusal(text, &[s("a")]),
        "Statement wasn't well formed, can't be processed: Expected {"
    );
    check(text, "Number of parameters in request and statement don't match.");
}

#[test]
fn operands_of_the_wrong_type_are_refused_without_a_table() {
    let wrong = |operator: &str, type_name: &str| {
        format!(
            "Incorrect operand type for operator or function; operator or function: {operator}, \
             operand type: {type_name}"
        )
    };
    check("SELECT * FROM t WHERE a < [1]", &wrong("<", "L"));
    check("SELECT * FROM t WHERE a >= true", &wrong(">=", "BOOL"));
    check("DELETE FROM t WHERE pk='a' AND a < null", &wrong("<", "NULL"));
    check("UPDATE t SET x=1 WHERE pk='a' AND a BETWEEN {} AND 1", &wrong("BETWEEN", "M"));
    check("SELECT * FROM t WHERE begins_with(a, 1)", &wrong("begins_with", "N"));
    check("SELECT * FROM t WHERE attribute_type(a, 1)", &wrong("attribute_type", "N"));
    check("SELECT * FROM t WHERE begins_with(a, 'x') < 1", &wrong("<", "BOOL"));
    check("UPDATE t SET x = a + 'b' WHERE pk='a'", &wrong("+", "S"));
    check(
        "SELECT * FROM t WHERE attribute_type(a, 'X')",
        "Invalid attribute type name found; type: X, valid types: {N,BS,L,B,NULL,M,S,SS,NS,BOOL}",
    );
    check(
        "SELECT * FROM t WHERE a BETWEEN 2 AND 1",
        "The BETWEEN operator requires upper bound to be greater than or equal to lower bound; lower \
         bound operand: AttributeValue: {N:2}, upper bound operand: AttributeValue: {N:1}",
    );
    assert_eq!(
        refusal("SELECT * FROM t WHERE a < ?", &[AttributeValue::L(vec![s("x")])]),
        wrong("<", "L")
    );
}

#[test]
fn updates() {
    check(
        "UPDATE t SET a = set_add(b, <<1>>) WHERE pk='a'",
        "The first argument to SET_ADD must equal the assignment value at 1:18:7",
    );
    check(
        "UPDATE t SET a = SET_DELETE(a, 1) WHERE pk='a'",
        "The second argument to SET_DELETE must be a value with type SET at 1:29:1",
    );
    check(
        "UPDATE t SET a=1 SET a=2 WHERE pk='a'",
        "Two document paths overlap with each other; must remove or rewrite one of these paths; \
         path one: [a], path two: [a]",
    );
    check(
        "UPDATE t SET a = 1 + 2 + 3 WHERE pk='a'",
        "Unsupported operator in Condition Expression. Operator: +",
    );
    check("UPDATE t SET a = dog(1) WHERE pk='a'", "Unrecognized function: dog at 1:18:3");
    for operator in ["*", "/", "%"] {
        check(
            &format!("UPDATE t SET n = n {operator} 2 WHERE pk='a'"),
            &format!("Unsupported operator in Update Expression. Operator: {operator}"),
        );
    }
}

#[test]
fn a_statement_that_is_too_large_for_an_expression_says_so() {
    let many: Vec<String> = (0..302).map(|at| format!("a={at}")).collect();
    let text = format!("SELECT * FROM t WHERE {}", many.join(" OR "));
    assert!(refusal(&text, &[]).starts_with("The expression contains too many operators"));
}

#[test]
fn attributes_have_names() {
    for text in [
        "INSERT INTO t VALUE {'pk': 'a', '': 1}",
        "INSERT INTO t VALUE {'pk': 'a', 'm': {\"\": 1}}",
        "UPDATE t SET \"\"=1 WHERE pk='a'",
        "UPDATE t REMOVE a.\"\" WHERE pk='a'",
        "SELECT \"\" FROM t",
    ] {
        check(text, "Empty attribute name");
    }
}
