//! The keywords of PartiQL. A name that equals one must stand in double quotes.
//!
//! Source: "PartiQL Reserved Keywords", specification of 2019, on partiql.org. The list here has those of SQL-92 and
//! those of the clauses that the service knows by name. Words that PartiQL added later can be names, because the
//! service may not reserve them.

/// Whether `word` cannot be a name without quotes. Case does not matter.
pub(super) fn is_keyword(word: &str) -> bool {
    contains(&KEYWORDS, word)
}

/// Whether a keyword can be the name of a function in SQL: `size(a)`, `COUNT(*)`.
pub(super) fn is_function_keyword(word: &str) -> bool {
    contains(&FUNCTIONS, word)
}

fn contains(sorted: &[&str], word: &str) -> bool {
    let upper = || word.bytes().map(|byte| byte.to_ascii_uppercase());
    sorted.binary_search_by(|keyword| keyword.bytes().cmp(upper())).is_ok()
}

#[rustfmt::skip]
static KEYWORDS: [&str; 222] = [
    "ABSOLUTE", "ACTION", "ADD", "ALL", "ALLOCATE", "ALTER", "AND", "ANY", "ARE", "AS", "ASC",
    "ASSERTION", "AT", "AUTHORIZATION", "AVG", "BEGIN", "BETWEEN", "BIT", "BIT_LENGTH", "BY",
    "CASCADE", "CASCADED", "CASE", "CAST", "CATALOG", "CHAR", "CHARACTER", "CHARACTER_LENGTH",
    "CHAR_LENGTH", "CHECK", "CLOSE", "COALESCE", "COLLATE", "COLLATION", "COLUMN", "COMMIT",
    "CONNECT", "CONNECTION", "CONSTRAINT", "CONSTRAINTS", "CONTINUE", "CONVERT", "CORRESPONDING",
    "COUNT", "CREATE", "CROSS", "CURRENT", "CURRENT_DATE", "CURRENT_TIME", "CURRENT_TIMESTAMP",
    "CURRENT_USER", "CURSOR", "DATE", "DEALLOCATE", "DEC", "DECIMAL", "DECLARE", "DEFAULT",
    "DEFERRABLE", "DEFERRED", "DELETE", "DESC", "DESCRIBE", "DESCRIPTOR", "DIAGNOSTICS",
    "DISCONNECT", "DISTINCT", "DOMAIN", "DOUBLE", "DROP", "ELSE", "END", "ESCAPE", "EXCEPT",
    "EXCEPTION", "EXEC", "EXECUTE", "EXISTS", "EXTERNAL", "EXTRACT", "FALSE", "FETCH", "FIRST",
    "FLOAT", "FOR", "FOREIGN", "FOUND", "FROM", "FULL", "GET", "GLOBAL", "GO", "GOTO", "GRANT",
    "GROUP", "HAVING", "IDENTITY", "IMMEDIATE", "IN", "INDICATOR", "INITIALLY", "INNER", "INPUT",
    "INSENSITIVE", "INSERT", "INT", "INTEGER", "INTERSECT", "INTERVAL", "INTO", "IS", "ISOLATION",
    "JOIN", "KEY", "LANGUAGE", "LAST", "LEFT", "LEVEL", "LIKE", "LIMIT", "LOCAL", "LOWER", "MATCH",
    "MAX", "MIN", "MISSING", "MODULE", "NAMES", "NATIONAL", "NATURAL", "NCHAR", "NEXT", "NO", "NOT",
    "NULL", "NULLIF", "NUMERIC", "OCTET_LENGTH", "OF", "OFFSET", "ON", "ONLY", "OPEN", "OPTION",
    "OR", "ORDER", "OUTER", "OUTPUT", "OVERLAPS", "PAD", "PARTIAL", "PIVOT", "POSITION",
    "PRECISION", "PREPARE", "PRESERVE", "PRIMARY", "PRIOR", "PRIVILEGES", "PROCEDURE", "PUBLIC",
    "READ", "REAL", "REFERENCES", "RELATIVE", "REMOVE", "RESTRICT", "RETURNING", "REVOKE", "RIGHT",
    "ROLLBACK", "ROWS", "SCHEMA", "SCROLL", "SECTION", "SELECT", "SESSION", "SESSION_USER", "SET",
    "SIZE", "SMALLINT", "SOME", "SPACE", "SQL", "SQLCODE", "SQLERROR", "SQLSTATE", "SUBSTRING",
    "SUM", "SYSTEM_USER", "TABLE", "TEMPORARY", "THEN", "TIME", "TIMESTAMP", "TO", "TRANSACTION",
    "TRANSLATE", "TRANSLATION", "TRIM", "TRUE", "UNION", "UNIQUE", "UNKNOWN", "UNPIVOT", "UPDATE",
    "UPPER", "USAGE", "USER", "USING", "VALUE", "VALUES", "VARCHAR", "VARYING", "VIEW", "WHEN",
    "WHENEVER", "WHERE", "WITH", "WORK", "WRITE", "ZONE",
];

#[rustfmt::skip]
static FUNCTIONS: [&str; 22] = [
    "AVG", "BIT_LENGTH", "CAST", "CHARACTER_LENGTH", "CHAR_LENGTH", "COALESCE", "CONVERT", "COUNT",
    "EXISTS", "EXTRACT", "LOWER", "MAX", "MIN", "NULLIF", "OCTET_LENGTH", "POSITION", "SIZE",
    "SUBSTRING", "SUM", "TRANSLATE", "TRIM", "UPPER",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tables_are_sorted_and_one_is_a_part_of_the_other() {
        assert!(KEYWORDS.is_sorted_by(|a, b| a < b));
        assert!(FUNCTIONS.is_sorted_by(|a, b| a < b));
        assert!(FUNCTIONS.iter().all(|word| is_keyword(word)));
    }

    #[test]
    fn case_does_not_matter_and_the_whole_word_does() {
        assert!(is_keyword("Key") && is_keyword("char_length") && is_keyword("ZONE"));
        assert!(!is_keyword("keys") && !is_keyword("secret_key") && !is_keyword(""));
    }
}
