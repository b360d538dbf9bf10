//! Items as Ion text.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use stator_model::json::{write_list, write_text};
use stator_model::{AttributeValue, Item, Number};

/// Appends an item as a struct: `{id:"a",n:1.}`.
pub(crate) fn write_ion_item(item: &Item, out: &mut Vec<u8>) {
    out.push(b'{');
    for (at, (name, value)) in item.iter().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        write_name(name, out);
        out.push(b':');
        write_value(value, out);
    }
    out.push(b'}');
}

fn write_value(value: &AttributeValue, out: &mut Vec<u8>) {
    match value {
        // The escapes of JSON mean the same in Ion.
        AttributeValue::S(text) => write_text(text, out),
        AttributeValue::N(number) => write_ion_number(number, out),
        AttributeValue::B(bytes) => write_blob(bytes, out),
        AttributeValue::Ss(texts) => {
            out.extend_from_slice(b"$dynamodb_SS::");
            write_list(texts, out, |text, out| write_text(text, out));
        }
        AttributeValue::Ns(numbers) => {
            out.extend_from_slice(b"$dynamodb_NS::");
            write_list(numbers, out, write_ion_number);
        }
        AttributeValue::Bs(values) => {
            out.extend_from_slice(b"$dynamodb_BS::");
            write_list(values, out, |bytes, out| write_blob(bytes, out));
        }
        AttributeValue::M(members) => write_ion_item(members, out),
        AttributeValue::L(members) => write_list(members, out, write_value),
        AttributeValue::Bool(true) => out.extend_from_slice(b"true"),
        AttributeValue::Bool(false) => out.extend_from_slice(b"false"),
        AttributeValue::Null => out.extend_from_slice(b"null"),
    }
}

/// Appends a number as a decimal, as the service writes it: `103.`, `6d2`, `12.5`. Without a point or a `d` it would be an integer.
pub(crate) fn write_ion_number(number: &Number, out: &mut Vec<u8>) {
    /// The most digits behind the point that are written without an exponent.
    const FRACTION_MAX: i16 = 38;
    match number.exponent() {
        0 => {
            number.write_to(out);
            out.push(b'.');
        }
        exponent if (-FRACTION_MAX..0).contains(&exponent) => number.write_to(out),
        exponent => {
            let sign = if number.is_negative() { "-" } else { "" };
            out.extend_from_slice(format!("{sign}{}d{exponent}", number.coefficient()).as_bytes());
        }
    }
}

fn write_blob(bytes: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(b"{{");
    out.extend_from_slice(BASE64.encode(bytes).as_bytes());
    out.extend_from_slice(b"}}");
}

/// Appends the name of a field. It needs no quotes if it is an identifier and means nothing else.
fn write_name(name: &str, out: &mut Vec<u8>) {
    let is_letter = |byte: u8| byte.is_ascii_alphabetic() || byte == b'_';
    let is_plain = name.bytes().next().is_some_and(is_letter)
        && name.bytes().all(|byte| is_letter(byte) || byte.is_ascii_digit())
        && !["null", "true", "false", "nan"].contains(&name);
    if is_plain {
        out.extend_from_slice(name.as_bytes());
    } else if name
        .strip_prefix('$')
        .is_some_and(|rest| rest.bytes().all(|byte| byte.is_ascii_digit()))
    {
        // Amazon's C reader takes `"$1"` for a symbol ID.
        out.extend_from_slice(format!("'{name}'").as_bytes());
    } else {
        write_text(name, out);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use stator_model::json::parse_item;

    use super::super::value::read_item;
    use super::*;

    #[test]
    fn an_item_is_written_like_the_example_of_the_guide() {
        let item = parse_item(
            br#"{"Authors":{"SS":["Author1","Author2"]},"Id":{"N":"103"},"InPublication":{"BOOL":false},
                "PageCount":{"N":"600"},"Price":{"N":"2000"},"a b":{"B":"AQI="},"null":{"L":[{"NULL":true}]}}"#,
        )
        .unwrap();
        let mut out = Vec::new();
        write_ion_item(&item, &mut out);
        assert_eq!(
            String::from_utf8(out).unwrap(),
            "{Authors:$dynamodb_SS::[\"Author1\",\"Author2\"],Id:103.,InPublication:false,PageCount:6d2,Price:2d3,\
             \"a b\":{{AQI=}},\"null\":[null]}"
        );
    }

    proptest! {
        #[test]
        fn texts_and_numbers_come_back(
            name in "[a-z0-9$_ '\"\\\\\n]{1,5}",
            text in "\\PC{0,5}[\\x00-\\x20'\"\\\\]{0,3}",
            digits in 0u64..,
            exponent in -120i32..100,
            is_negative: bool,
        ) {
            let sign = if is_negative { "-" } else { "" };
            let number = Number::parse(&format!("{sign}{digits}E{exponent}")).unwrap();
            let item = Item::from([
                (name, AttributeValue::L(vec![AttributeValue::S(text), AttributeValue::N(number)])),
            ]);
            let mut out = Vec::new();
            write_ion_item(&item, &mut out);
            prop_assert_eq!(read_item(&out).unwrap(), item);
        }
    }
}
