//! The rows of a file do not depend on where the reader's buffers end.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::table_keys::tests::keys;

const TYPED: [&str; 9] = [
    r#"{"id":{"S":"é\ud83d\ude00"},"n":{"N":"-0.5e+3"}}"#,
    r#"{"Item":{"id":{"S":"a"},"t":{"BOOL":false}},"x":-1.5E-2}"#,
    r#"{"Count":-10.5,"Items":[{"id":{"S":"a"}},{"b":{"NULL":true}}]}"#,
    "[{\"id\":{\"S\":\"a\"}},\r\n {\"id\":{\"S\":1.}},{}]",
    "\u{feff}",
    r#"{“id”:1}"#,
    r#"{"id":{"S":"open"#,
    "stray words, é",
    "// a comment",
];
const PLAIN: [&str; 6] = [
    r#"{"id":"é\n","v":[-0.25,1e-7,-3E+2,0],"t":true,"z":null}"#,
    r#"[{"n":-1.5},{"n":0.5}]"#,
    r#"{"n":-}"#,
    r#"{"n":tru}"#,
    "\u{feff}",
    "12.5 stray",
];
const ION: [&str; 7] = [
    r#"$ion_1_0 {Item:{id:"é\"",n:-1.5d2,b:{{aGk=}},s:'''a''' '''b'''}}"#,
    "[{id:\"a\"}, /* } */ {id:\"b\"}]",
    "// a comment {",
    "{id:\"open",
    "{id:{",
    "\u{feff}",
    "these stray words are longer than a marker",
];
const CSV: [&str; 8] = [
    "é,-1.5,x",
    "\"a\"\"b\",2,\"two\r\nlines\"",
    "\"a\"x,1,y",
    "\u{feff}\u{feff}b,3,",
    "id,n,text",
    "\"a\"x;id;n;other",
    "short",
    "a,1,\"open",
];

/// Returns all that a caller learns of a file whose first buffer has `first_bytes`.
fn outcome(
    file: &str,
    format: &Format,
    first_bytes: usize,
) -> (Vec<Result<Row, String>>, Vec<Fault>) {
    let window = Window::new(Box::new(file.as_bytes())).with_first_read(first_bytes);
    let mut rows = rows_in(window, &keys(), format.clone(), None).unwrap();
    let found = rows.by_ref().map(|row| row.map_err(|error| error.to_string())).collect();
    (found, rows.notices().to_vec())
}

fn check_every_cut(format: &Format, beginning: &str, text: &str) -> Result<(), TestCaseError> {
    let file = format!("{beginning}{text}");
    let whole = outcome(&file, format, file.len() + 1);
    for cut in beginning.len().max(1)..=file.len() {
        let found = outcome(&file, format, cut);
        let shown =
            |(rows, notices): &(Vec<_>, _)| format!("{:?} {notices:?}", &rows[rows.len().min(1)..]);
        prop_assert!(
            found == whole,
            "cut at {}:\n{}\n{}",
            cut - beginning.len(),
            shown(&found),
            shown(&whole)
        );
    }
    Ok(())
}

fn text(pieces: &'static [&'static str]) -> impl Strategy<Value = String> {
    let ends = select(&["\n", "\n", "\r\n", "\r", " ", ""][..]);
    vec((select(pieces), ends), 1..5)
        .prop_map(|all| all.iter().flat_map(|(a, b)| [*a, *b]).collect())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, max_shrink_iters: 50, ..ProptestConfig::default() })]

    #[test]
    fn json_and_ion_give_the_same_rows_wherever_they_are_cut(typed in text(&TYPED), plain in text(&PLAIN), ion in text(&ION)) {
        check_every_cut(&Format::DynamoDbJson, "", &typed)?;
        check_every_cut(&Format::PlainJson, "", &plain)?;
        check_every_cut(&Format::Ion, "", &ion)?;
    }

    #[test]
    fn csv_gives_the_same_rows_wherever_it_is_cut(rows in text(&CSV)) {
        // The search for the header reads a sample first, so a long row moves the cuts behind that.
        let beginning = format!("id,n,text\na,0,{}\n", "x".repeat(64 * 1024));
        check_every_cut(&Format::Csv(CsvOptions { delimiter: Some(b','), ..CsvOptions::default() }), &beginning, &rows)?;
    }
}

#[test]
fn a_source_may_give_one_byte_at_a_time() {
    struct Trickle<'a>(&'a [u8]);
    impl Read for Trickle<'_> {
        fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
            let count = out.len().min(1);
            self.0.read(&mut out[..count])
        }
    }
    let text = "\u{feff}{\"id\":\"é😀\",\"n\":-0.5}\r\n{\"id\":\"b\"}";
    let utf16 = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    std::io::Write::write_all(&mut gzip, &utf16).unwrap();
    let rows = |source: &mut (dyn Read + Send)| {
        Vec::from_iter(
            read(source, &keys(), ReadOptions::new(Format::Unknown)).unwrap().map(Result::unwrap),
        )
    };
    for file in [text.as_bytes(), &utf16, &gzip.finish().unwrap()] {
        assert_eq!(rows(&mut Trickle(file)), rows(&mut text.as_bytes()));
    }
}

#[test]
fn a_fault_says_if_rows_behind_it_were_not_read() {
    for (format, file, hides_rows) in [
        (Format::PlainJson, r#"[{"a":1},{"a":x},{"a":3}]"#, true),
        (Format::PlainJson, r#"{"a":x} {"a":3}"#, true),
        (
            Format::Ion,
            r#"[{a:"x}, {a:3.}]
            "#,
            true,
        ),
        (Format::PlainJson, "[{\"a\":x},\n{\"a\":3}]", false),
        (Format::PlainJson, "{\"a\":x,\"l\":[{},{}]}\n{\"a\":3}", false),
    ] {
        let mut rows = read(file.as_bytes(), &keys(), ReadOptions::new(format)).unwrap();
        let fault = rows.find_map(|row| row.unwrap().item.err()).unwrap();
        assert_eq!(fault.hides_rows(), hides_rows, "{file}");
        assert_eq!(fault.to_string().contains("was not read"), hides_rows, "{file}");
    }
}
