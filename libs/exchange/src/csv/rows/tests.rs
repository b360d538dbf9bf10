use std::io::{self, Read};

use proptest::prelude::*;
use stator_model::json::item_to_json;

use super::*;
use crate::table_keys::tests::keys;
use crate::{Format, ReadOptions, read};

/// The rows of a file as lines of text: the line, and the item or the fault.
fn rows(file: &[u8], options: CsvOptions) -> Vec<String> {
    let rows = read(file, &keys(), ReadOptions::new(Format::Csv(options))).unwrap();
    let show = |row: Row| match row.item {
        Ok(item) => format!("{} {}", row.line, String::from_utf8(item_to_json(&item)).unwrap()),
        Err(fault) => format!("{} {fault}", row.line),
    };
    rows.map(|row| show(row.unwrap())).collect()
}

fn check(file: &str, expected: &[&str]) {
    assert_eq!(rows(file.as_bytes(), CsvOptions::default()), expected, "{file:?}");
}

#[test]
fn keys_get_their_type_and_everything_else_is_a_string() {
    check(
        "id,n,by,x\n1,2.50,b,3\n",
        &[r#"2 {"by":{"S":"b"},"id":{"S":"1"},"n":{"N":"2.5"},"x":{"S":"3"}}"#],
    );
}

#[test]
fn files_as_spreadsheets_save_them_are_read() {
    let expected = [r#"2 {"id":{"S":"a"},"n":{"N":"1"},"x":{"S":"b,c"}}"#];
    check("id,n,x\r\na,1,\"b,c\"\r\n", &expected);
    check("\u{feff}id;n;x\ra;1;b,c\r", &expected);
    check("id\tn\tx\t\na\t1\tb,c\t\t\n", &expected);
    check("id, n, x\na, 1, \"b,c\"\n", &expected);
    check("\"id\",\"n\",\"x\"\n\"a\",\"1\",\"b,c\"\n\"\",\"\",\"\"\n,,\n\n  \n", &expected);
    check("id,n,x\na,1,\"b,c\"\n\u{feff}id,n,x\n", &expected);
    let utf16: Vec<u8> =
        "\u{feff}id\tn\tx\r\na\t1\tb,c\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(rows(&utf16, CsvOptions::default()), expected);
}

/// These are the options of ImportTable, which shows no notices.
#[test]
fn a_line_that_could_be_an_item_is_never_skipped() {
    let mut keys = keys();
    keys.key_schema.sort_key = None;
    let bad_lines = |file: &str| -> Vec<u64> {
        let options = ReadOptions::new(Format::Csv(CsvOptions::default()));
        let rows = read(file.as_bytes(), &keys, options).unwrap().map(Result::unwrap);
        rows.filter(|row| row.item.is_err()).map(|row| row.line).collect()
    };
    assert_eq!(bad_lines("a17,Anna\nb02,Tom\nid,name\nk90,Li\n"), [1, 2]);
    assert_eq!(bad_lines("People\r\n,\r\na,\r\n\"b\"c,d\r\ne,f,g\r\nid,name\r\nk,l"), [3, 4, 5]);
    assert_eq!(bad_lines("a\nid\nb\nid\n"), [1, 4]);
}

#[test]
fn quotes_hold_delimiters_quotes_and_line_breaks() {
    check(
        "id,n,x\na,1,\"b\r\n\"\"c\"\",d\"\nb,2,\n",
        &[
            r#"2 {"id":{"S":"a"},"n":{"N":"1"},"x":{"S":"b\r\n\"c\",d"}}"#,
            r#"4 {"id":{"S":"b"},"n":{"N":"2"}}"#,
        ],
    );
}

#[test]
fn a_bad_row_names_its_cause_and_hides_no_good_one() {
    let good = r#"{"id":{"S":"a"},"n":{"N":"1"},"x":{"S":"b"}}"#;
    let check = |row: &str, cause: &str| {
        check(
            &format!("id,n,x\n{row}\na,1,b\na,1,b\n"),
            &[&format!("2 {cause}"), &format!("3 {good}"), &format!("4 {good}")],
        );
    };
    check("a,1,\"b", "a value begins with a quote that is never closed");
    check(
        "a,1,\"b\" c",
        "something follows the closing quote of a value; a quote inside a value must be written twice",
    );
    check(
        r#"a,1,"5\" pipe""#,
        r#"a quote is written as \"; inside a value in quotes, write it twice: """#,
    );
    check(
        "a,1,5\" pipe",
        r#"the value "5\" pipe" has quotes; put it in quotes, and write those inside twice"#,
    );
    check(
        "a,1,b,c",
        "the row has 4 values for 3 columns; a value with `,` in it must be in quotes",
    );
    check(
        "a,\"1,5\",b",
        r#"the value "1,5" of the key "n" is not a number: write a point before the fraction, and nothing between thousands"#,
    );
    check("a,about 1,b", r#"the value "about 1" of the key "n" is not a number"#);
    check(
        "a,1",
        "the row has 2 of 3 values; a line break inside a value must be in quotes, and an empty value needs its delimiter",
    );
}

#[test]
fn a_code_page_is_named_as_the_cause_and_can_be_told() {
    let file = b"id,n\na,1\nGr\xF6\xDFe,2\n";
    assert_eq!(
        rows(file, CsvOptions::default())[1],
        "3 byte 0xF6 is not UTF-8; the file was probably saved in a Windows code page: save it again as UTF-8"
    );
    let mut options = ReadOptions::new(Format::Csv(CsvOptions::default()));
    options.encoding = stator_kit::text::Encoding::Windows1252;
    let last = read(&file[..], &keys(), options).unwrap().last().unwrap().unwrap();
    assert_eq!(last.item.unwrap()["id"], AttributeValue::string("Größe"));
}

#[test]
fn rows_that_excel_has_cut_short_can_be_read() {
    let options = CsvOptions { short_rows: true, ..CsvOptions::default() };
    assert_eq!(rows(b"id,n,x\na,1\n", options), [r#"2 {"id":{"S":"a"},"n":{"N":"1"}}"#]);
}

#[test]
fn a_column_of_doubtful_numbers_gets_a_notice() {
    let notices = |value: &str| -> Vec<String> {
        let options = CsvOptions { infer_types: true, ..CsvOptions::default() };
        let file = format!("id;n;total\na;1;{value}\n");
        let mut rows =
            read(file.as_bytes(), &keys(), ReadOptions::new(Format::Csv(options))).unwrap();
        assert!(rows.by_ref().all(|row| row.unwrap().item.is_ok()));
        rows.notices().iter().map(ToString::to_string).collect()
    };
    for value in ["1e5", "+49", ".5", " 1", "1,5", "1,500.25", "1.5E+999", &"1".repeat(39)] {
        let notice = r#"values that may be numbers were read as strings in "total""#;
        assert_eq!(notices(value), [notice], "{value}");
    }
    for value in ["1.5E+03", "007", "2024-01-31", "1.2.3", "inf", "a1"] {
        assert_eq!(notices(value), [""; 0], "{value}");
    }
}

#[test]
fn with_given_names_the_first_line_is_an_item() {
    let names = ["id", "n"].map(str::to_owned).to_vec();
    let options = CsvOptions { header: Some(names), ..CsvOptions::default() };
    assert_eq!(
        rows(b"a,1\nid,2\n", options),
        [r#"1 {"id":{"S":"a"},"n":{"N":"1"}}"#, r#"2 {"id":{"S":"id"},"n":{"N":"2"}}"#]
    );
}

#[test]
fn a_row_past_the_limit_is_bad_and_the_next_one_is_read() {
    let long = "x".repeat(ROW_BYTES_MAX + 1);
    let found = rows(format!("id,n\n{long}\na,1\n").as_bytes(), CsvOptions::default());
    assert_eq!(found, ["2 the row is longer than 16 MB", r#"3 {"id":{"S":"a"},"n":{"N":"1"}}"#]);
}

#[test]
fn no_line_inside_the_quotes_of_an_oversized_row_is_read_as_a_row() {
    let long = "x".repeat(ROW_BYTES_MAX);
    let left_out = |line| {
        let lines =
            format!("its quotes continue it to line {line}, so all these lines were left out");
        format!("2 the row is longer than 16 MB; {lines}")
    };
    let file = format!("id,n\nbig, \"{long}\"\"\r\ninner,1\nend\",5\"\na,1\n");
    let good = r#"5 {"id":{"S":"a"},"n":{"N":"1"}}"#;
    assert_eq!(rows(file.as_bytes(), CsvOptions::default()), [&left_out(4), good]);
    let unclosed = format!("id,n\nbig,\"{long}\ninner,1\n");
    assert_eq!(rows(unclosed.as_bytes(), CsvOptions::default()), [left_out(3)]);
}

#[test]
fn a_row_of_delimiters_does_not_fill_the_memory() {
    let file = format!("id,n\n{}\na,1\n", ",".repeat(CELLS_MAX));
    let found = rows(file.as_bytes(), CsvOptions::default());
    let good = r#"3 {"id":{"S":"a"},"n":{"N":"1"}}"#;
    assert_eq!(found, ["2 the row has more than 200000 values", good]);
}

proptest! {
    #[test]
    fn a_damaged_file_never_panics_and_always_ends(
        at in 7usize..40,
        cut in 0usize..10,
        with in prop::collection::vec(prop::sample::select(b"\",;\r\n a\xC3\xEF\0".to_vec()), 0..5),
    ) {
        let mut file = b"id,n,x\na,1,\"b,\"\"c\"\r\n\"d\ne\",2,f\ng,3,h\n".to_vec();
        let end = (at + cut).min(file.len());
        file.splice(at.min(end)..end, with);
        let options = ReadOptions::new(Format::Csv(CsvOptions::default()));
        let rows = read(&*file, &keys(), options).unwrap();
        prop_assert!(rows.count() <= file.len());
    }
}

#[test]
fn the_rows_before_a_failure_are_given_and_then_the_failure() {
    struct Fails;
    impl Read for Fails {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            Err(io::Error::other("the store is away"))
        }
    }
    let source = b"id,n\na,1\nb,2".chain(Fails);
    let options = ReadOptions::new(Format::Csv(CsvOptions::default()));
    let mut rows = read(source, &keys(), options).unwrap();
    assert_eq!(rows.next().unwrap().unwrap().line, 2);
    assert_eq!(rows.next().unwrap().unwrap_err().to_string(), "the store is away");
    assert!(rows.next().is_none());
}
