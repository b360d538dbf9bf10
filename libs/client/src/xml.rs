//! Reads the XML answers of IAM and STS. They are so regular that a search for tags replaces a parser.

/// The unescaped text of the first element `name`.
pub fn text(xml: &str, name: &str) -> Option<String> {
    texts(xml, name).into_iter().next()
}

/// The unescaped texts of all elements `name`.
pub fn texts(xml: &str, name: &str) -> Vec<String> {
    let escapes = [
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&quot;", "\""),
        ("&apos;", "'"),
        ("&#39;", "'"),
        ("&amp;", "&"),
    ];
    let unescape =
        |raw: &str| escapes.iter().fold(raw.to_owned(), |text, (from, to)| text.replace(from, to));
    elements(xml, name).into_iter().map(unescape).collect()
}

/// The contents of the elements `name`, which must have no attributes and must not nest.
pub fn elements<'a>(xml: &'a str, name: &str) -> Vec<&'a str> {
    let (open, close) = (format!("<{name}>"), format!("</{name}>"));
    xml.split(&open).skip(1).filter_map(|rest| Some(rest.split_once(&close)?.0)).collect()
}
