//! The items of an Ion file, one after the other.

use stator_model::Item;

use super::extent::{Extent, comment_length, extent};
use super::value::{condition, read_item};
use crate::fault::{Fault, FileError, ignored_members, shown};
use crate::put_condition::PutCondition;
use crate::read::{Row, RowReader};
use crate::recovery::skip_broken;
use crate::window::Window;

pub(crate) struct IonRows<'s> {
    window: Window<'s>,
    /// The items lie in a list, as `[{Item:{…}},…]`.
    is_in_list: bool,
    /// Where the last row begins.
    row_start: u64,
    /// A row had a condition, which only bulk puts apply.
    has_conditions: bool,
}

/// The binary form begins so. Text never does.
const BINARY_MARK: &[u8] = &[0xE0, 1, 0, 0xEA];

impl<'s> IonRows<'s> {
    pub(crate) fn new(mut window: Window<'s>) -> Result<IonRows<'s>, FileError> {
        window.fill(BINARY_MARK.len());
        if window.rest().starts_with(BINARY_MARK) {
            return Err(Fault::new("the file is binary Ion; write it as Ion text").into());
        }
        Ok(IonRows { window, is_in_list: false, row_start: 0, has_conditions: false })
    }

    /// Goes to the next byte of a value, behind blanks, commas, comments and version markers.
    fn next_byte(&mut self) -> Option<u8> {
        /// Longer than any version marker and byte-order mark.
        const MARK_BYTES_MAX: usize = 16;
        loop {
            self.window.fill(MARK_BYTES_MAX);
            let rest = self.window.rest();
            let first = *rest.first()?;
            let skipped = match first {
                b' ' | b'\t' | b'\r' | b'\n' | b',' => {
                    rest.iter().take_while(|byte| b" \t\r\n,".contains(byte)).count()
                }
                b'$' if rest.starts_with(b"$ion_1_0") => "$ion_1_0".len(),
                0xEF if rest.starts_with("\u{feff}".as_bytes()) => "\u{feff}".len(),
                b'/' if rest.starts_with(b"//") => {
                    self.window.skip_line();
                    0
                }
                b'/' if rest.starts_with(b"/*") => match comment_length(rest) {
                    Some(length) => length,
                    None if rest.len() < self.window.reach() && self.window.read_more() => 0,
                    None => return Some(first),
                },
                _ => return Some(first),
            };
            self.window.advance(skipped);
        }
    }

    /// Reads the item in the struct at the window's beginning. `None` if the source fails before its end.
    fn item(&mut self) -> Option<Result<Item, Fault>> {
        loop {
            let (rest, reach) = (self.window.rest(), self.window.reach());
            let text = rest.get(..reach).unwrap_or(rest);
            let length = text.len();
            let (searched, why) = match extent(text) {
                Extent::Ends(end) => {
                    let item = read_item(text.get(..end).unwrap_or_default());
                    self.window.advance(end);
                    return Some(item);
                }
                Extent::Open if length < reach && self.window.read_more() => continue,
                Extent::Open if self.window.has_failed() => return None,
                Extent::Open => (length, "the item does not end"),
                Extent::Broken(at, why) => (at, why),
            };
            self.window.waste(searched);
            return Some(Err(self.mend(Fault::new(format!("this is not Ion: {why}")))));
        }
    }

    /// Skips what is broken, and completes its fault.
    fn mend(&mut self, mut fault: Fault) -> Fault {
        if skip_broken(&mut self.window, self.is_in_list, &mut fault) {
            self.is_in_list = false;
        }
        fault
    }
}

impl RowReader for IonRows<'_> {
    fn next_row(&mut self) -> Option<Row> {
        loop {
            let byte = self.next_byte()?;
            let line = self.window.line();
            self.row_start = self.window.bytes_used();
            match byte {
                b'{' => {
                    let item = self.item()?;
                    self.has_conditions =
                        self.has_conditions || matches!(self.last_condition(), Ok(Some(_)));
                    return Some(Row { line, item });
                }
                b'[' if !self.is_in_list => {
                    self.window.advance(1);
                    self.is_in_list = true;
                }
                b']' => {
                    self.window.advance(1);
                    self.is_in_list = false;
                }
                _ => {
                    let text = String::from_utf8_lossy(self.window.first_line());
                    let fault = Fault::new(format!(
                        "{} is not the beginning of an item in Ion",
                        shown(&text)
                    ));
                    return Some(Row { line, item: Err(self.mend(fault)) });
                }
            }
        }
    }

    fn notices(&self) -> Vec<Fault> {
        let ignored = self.has_conditions.then_some("ConditionExpression");
        Vec::from_iter(ignored_members(ignored.into_iter()))
    }

    fn take_failure(&mut self) -> Option<FileError> {
        self.window.take_failure().map(FileError::Unreadable)
    }

    fn last_text(&self) -> &[u8] {
        self.window.text_behind(self.row_start)
    }

    fn last_condition(&self) -> Result<Option<PutCondition>, Fault> {
        condition(self.last_text())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use stator_model::json::{item_to_json, parse_item};

    use super::read_item;
    use crate::table_keys::tests::keys;
    use crate::{Format, ReadOptions, Row, read};

    fn check(file: &str, expected: &[&str]) {
        let show = |row: Row| match row.item {
            Ok(item) => format!("{} {}", row.line, String::from_utf8(item_to_json(&item)).unwrap()),
            Err(fault) => format!("{} {fault}", row.line),
        };
        let rows = read(file.as_bytes(), &keys(), ReadOptions::new(Format::Ion)).unwrap();
        let found: Vec<String> = rows.map(|row| show(row.unwrap())).collect();
        assert_eq!(found, expected, "{file}");
    }

    #[test]
    fn every_type_of_the_guide_is_read() {
        check(
            "$ion_1_0 {Item:{a:$dynamodb_SS::[\"x\",\"y\"],b:{{AQI=}},c:false,d:6d2,e:103.,f:-12.50,\
             g:[1.,{'h i':null}],n:$dynamodb_NS::[1.,2.5],z:$dynamodb_BS::[{{AQ==}}]}}\n",
            &[concat!(
                r#"1 {"a":{"SS":["x","y"]},"b":{"B":"AQI="},"c":{"BOOL":false},"d":{"N":"600"},"e":{"N":"103"},"#,
                r#""f":{"N":"-12.5"},"g":{"L":[{"N":"1"},{"M":{"h i":{"NULL":true}}}]},"n":{"NS":["1","2.5"]},"#,
                r#""z":{"BS":["AQ=="]}}"#
            )],
        );
    }

    proptest! {
        #[test]
        fn a_damaged_file_never_panics_and_always_ends(
            at in 0usize..170,
            cut in 0usize..12,
            with in "[\\[\\]{}()\"':,.$/*\\\\\n a0-9dex:-]{0,4}",
        ) {
            let mut file = "$ion_1_0 {Item:{a:$dynamodb_SS::[\"x\"],b:{{AQI=}},d:6d2,e:-1.5,'f g':\"\\x41\"}}\n\
                            $ion_1_0 [{Item:{id:'''a''' \"b\"}}, /* c */ {id:null.int}] // d\n{Record:{NewImage:{n:12d-3}}}\n"
                .to_owned();
            let end = (at + cut).min(file.len());
            file.replace_range(at.min(end)..end, &with);
            let rows = read(file.as_bytes(), &keys(), ReadOptions::new(Format::Ion)).unwrap();
            prop_assert!(rows.count() <= file.len());
        }
    }

    #[test]
    fn a_long_row_is_read_in_pieces_as_a_short_one_is_read_whole() {
        let members = |member: &dyn Fn(usize) -> String, between: &str| {
            Vec::from_iter((0..4_000).map(member)).join(between)
        };
        let numbers = members(&|at| format!("{at}."), ", /* é,] */ ");
        let fields = members(&|at| format!("'f,{at:04}':\"é]\""), ", // },\n");
        let file = format!("{{Item:{{a:$dynamodb_NS::[{numbers},],b:[1,{{{fields},}} ,2],c:3}}}}");
        let item = read_item(file.as_bytes()).unwrap();
        let numbers = members(&|at| format!("\"{at}\""), ",");
        let fields = members(&|at| format!(r#""f,{at:04}":{{"S":"é]"}}"#), ",");
        let b = format!(r#"{{"L":[{{"N":"1"}},{{"M":{{{fields}}}}},{{"N":"2"}}]}}"#);
        let json = format!(r#"{{"a":{{"NS":[{numbers}]}},"b":{b},"c":{{"N":"3"}}}}"#);
        assert!(item == parse_item(json.as_bytes()).unwrap());
        for broken in [file.replace("} ,2]", "} 2]"), file.replace("3000.,", "3000.,,")] {
            let fault = read_item(broken.as_bytes()).unwrap_err().to_string();
            assert!(fault.contains("this is not Ion"), "{fault}");
        }
    }

    #[test]
    fn items_stand_on_lines_in_lists_or_alone() {
        let (a, b) = (r#"{"id":{"S":"a"}}"#, r#"{"id":{"S":"b"}}"#);
        check(
            "$ion_1_0 {Item:{id:\"a\"}}\n$ion_1_0 {Item:{id:\"b\"}}\n",
            &[&format!("1 {a}"), &format!("2 {b}")],
        );
        check(
            "$ion_1_0\n[\n  {\n    Item:{\n      id:\"a\"\n    }\n  },\n  // next\n  {\n    Item:{id:\"b\"}\n  }\n]\n",
            &[&format!("3 {a}"), &format!("9 {b}")],
        );
        check("{id:\"a\"} {\"id\":\"b\"}", &[&format!("1 {a}"), &format!("1 {b}")]);
        check(
            "$ion_1_0 {Record:{Keys:{id:\"a\"},Metadata:{WriteTimestampMicros:1.},NewImage:{id:\"b\"}}}\n\
             $ion_1_0 {Record:{Keys:{id:\"a\"},Metadata:{WriteTimestampMicros:1.}}}",
            &[&format!("1 {b}"), "2 this record deletes an item, and an import only puts items"],
        );
    }

    #[test]
    fn a_bad_item_names_its_cause_and_hides_no_good_one() {
        let good = r#"{"id":{"S":"a"}}"#;
        let check = |row: &str, cause: &str| {
            check(
                &format!("$ion_1_0 {row}\n$ion_1_0 {{Item:{{id:\"a\"}}}}\n"),
                &[&format!("1 {cause}"), &format!("2 {good}")],
            );
        };
        check(
            "{Item:{id:1e3}}",
            r#""id": 1e3 is a float; write it as a decimal, with d for e: 1.5d3"#,
        );
        check("{Item:{id:abc}}", r#""id": "abc" is a symbol; put text in double quotes"#);
        check(
            "{Item:{id:2024-01-31}}",
            r#""id": DynamoDB has no type for a timestamp; put it in double quotes as text"#,
        );
        check(
            "{Item:{id:\"a\"}",
            "this is not Ion: the next item begins before this one has ended",
        );
        check("{Item:{id:\"a}}", "this is not Ion: a text does not end on its line");
        check("id,name", r#""id,name" is not the beginning of an item in Ion"#);
    }
}
