//! Tests of imports with files as common programs save them, and with files that have bad rows.

use super::source::holds_items;
use super::*;
use crate::bucket::{Bucket, Reply};
use ringleader_item::{
    BillingMode, KeyAttribute, KeyKind, KeySchema, TableDefinition, TableDescription, TableId,
    TableName, TableOptions,
};
use std::io::Write;

const CSV: Format = Format::Csv { delimiter: None, header: None };

fn rows(format: &Format, file: &[u8]) -> Vec<String> {
    rows_of("people", format, file)
}

/// Returns the rows of a file for a table whose key is a string.
fn named_rows(format: &Format, file: &str) -> Vec<String> {
    rows_with(&schema(KeyKind::S), "people", format, file.as_bytes())
}

fn rows_of(name: &str, format: &Format, file: &[u8]) -> Vec<String> {
    rows_with(&schema(KeyKind::N), name, format, file)
}

fn schema(kind: KeyKind) -> Schema {
    let key = KeySchema { partition: KeyAttribute { name: "id".into(), kind }, sort: None };
    let definition =
        TableDefinition::new(TableName::new("people").unwrap(), key, BillingMode::PayPerRequest);
    let table =
        TableDescription { definition, id: TableId(1), created_unix_ms: 0, expiry_attribute: None };
    Schema::new(table, TableOptions::default())
}

/// Parses a file in small and in large chunks, asserts that both give the same rows, and returns
/// the rows.
fn rows_with(schema: &Schema, name: &str, format: &Format, file: &[u8]) -> Vec<String> {
    let [small, large] = [5, 1 << 20].map(|size| {
        let (mut parser, mut parts) = (Parser::new(name, format, schema), file.chunks(size));
        let (mut input, mut all) = (Bytes::new(), Vec::new());
        while !parser.has_ended {
            if input.is_empty() {
                input = Bytes::copy_from_slice(parts.next().unwrap_or_default());
            }
            all.extend(parser.parse(&mut input, size));
        }
        all
    });
    assert_eq!(small, large);
    let text = |(line, item): Row| match item {
        Ok((_, item)) => {
            let mut text = String::new();
            ringleader_api::lines::push_item(&mut text, &item);
            text
        }
        Err(cause) => format!("{line}: {cause}"),
    };
    large.into_iter().map(text).collect()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut file = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    file.write_all(bytes).unwrap();
    file.finish().unwrap()
}

fn zstd(bytes: &[u8]) -> Vec<u8> {
    zstd::bulk::compress(bytes, 1).unwrap()
}

#[test]
fn a_csv_file_reads_the_same_however_it_was_saved() {
    let text = "id,name\n1,\"Zo\u{eb} \"\"Z\"\"\"\n2,\n";
    let utf16: Vec<_> = format!("\u{feff}{}", text.replace(',', "\t"))
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let (front, back) = text.as_bytes().split_at(9);
    let files = [
        text.into(),
        text.trim_end().into(),
        text.replace('\n', "\r\n").into(),
        text.replace('\n', "\r").into(),
        text.replace('\n', ",,\n\n,,,\n").into(),
        text.replace(',', ";").into(),
        text.replace("id,name", " id , name").into(),
        format!("\u{feff}sep=:\r\n{}", text.replace(',', ":")).into(),
        format!("People, by \"id\"\n,\n{text}\x1a").into(),
        text.replace("2,", "\u{feff}id,name\n2,").into(),
        format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_be_bytes).collect(),
        gzip(&utf16),
        utf16,
        [gzip(front), gzip(back)].concat(),
        [zstd(front), zstd(back)].concat(),
    ];
    for file in files {
        let wanted = [r#"{"id":{"N":"1"},"name":{"S":"Zoë \"Z\""}}"#, r#"{"id":{"N":"2"}}"#];
        assert_eq!(rows(&CSV, &file), wanted, "{}", file.escape_ascii());
    }
}

#[test]
fn a_bad_row_is_named_by_its_line_and_the_others_are_read() {
    assert_eq!(
        rows(&CSV, b"id,name\n1,\"a\n\nb\"\nx,c\n3\n4,d,e\n5,\"f\n6,g\n"),
        [
            r#"{"id":{"N":"1"},"name":{"S":"a\n\nb"}}"#,
            r#"5: the field "id" is not a valid number"#,
            "6: the row has 1 of the header's 2 fields",
            "7: the header has no name for field 3",
            "8: a quotation mark is not closed; the rest of the file was not read",
        ]
    );
    assert_eq!(
        rows(&Format::Json, b"{\n\n{}\n{\"Item\":{\"id\":{\"N\":\"1\"}}}"),
        [
            "1: the line is not one JSON object",
            "3: the line has no member Item",
            r#"{"id":{"N":"1"}}"#
        ]
    );
    assert_eq!(
        rows(&CSV, b"id,name\n1,\"open\n2,x\n3,\"y\"\n4,\xcf\xf0\xe8\xe2\n\"5\",\"\"\r\n"),
        [
            "2: a quotation mark is not closed, or text follows the closing one; the lines up to 4 were skipped",
            &format!("5: {}", text::UNKNOWN_ENCODING),
            r#"{"id":{"N":"5"}}"#,
        ]
    );
    assert!(rows(&CSV, b"key,name\n1,a\n")[0].starts_with("1: the header has no column \"id\""));
}

#[test]
fn a_code_page_is_read_only_if_the_key_names_it() {
    for (label, name) in
        [("cp1252", "Müller"), ("cp1250", "Dvořák"), ("mac", "Zoë"), ("sjis", "アイ")]
    {
        let text = format!("id,name\n1,{name}\n");
        let file = encoding_rs::Encoding::for_label(label.as_bytes()).unwrap().encode(&text).0;
        assert_eq!(rows(&CSV, &file), [format!("2: {}", text::UNKNOWN_ENCODING)]);
        for key in [format!("a.charset={label}.csv"), format!("in/charset={label}/a.csv")] {
            assert_eq!(rows_of(&key, &CSV, &file), rows(&CSV, text.as_bytes()));
        }
    }
    let unmarked: Vec<_> = "id\n1\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let refusal = format!("1: {}; the rest of the file was not read", text::UNKNOWN_ENCODING);
    assert_eq!(rows(&CSV, &unmarked), [refusal]);
    assert_eq!(rows_of("charset=utf-16le/a", &CSV, &unmarked), rows(&CSV, b"id\n1\n"));
    let unknown = [format!("2: {}", text::UNKNOWN_ENCODING)];
    assert_eq!(rows_of("charset=sjis/a", &CSV, b"id,name\n1,\x83"), unknown);
    assert_eq!(rows(&Format::Json, b"\n{\"Item\":{\"\xe9\":{}}}"), unknown);
    assert!(rows_of("charset=cp437/a", &CSV, b"id\n1\n")[0].contains("\"cp437\" is not supported"));
    assert!(rows(&CSV, b"PK\x03\x04\x14")[0].starts_with("1: the file is a workbook"));
}

#[test]
fn a_header_is_never_an_item_and_an_item_is_never_dropped_as_one() {
    let given = Format::Csv { delimiter: None, header: Some(vec!["id".into(), "name".into()]) };
    assert_eq!(rows(&given, b"id,name\n1,\n"), [r#"{"id":{"N":"1"}}"#]);
    assert!(rows(&CSV, b"id\nid\n")[0].starts_with("2: the row may be an item or the header"));
    let headless = rows(&CSV, "1,a\n".repeat(30).as_bytes());
    assert!(headless.len() == 1 && headless[0].contains("in line 1, the header has no column"));
}

#[test]
fn json_items_are_found_wherever_the_lines_break() {
    let item = |id| serde_json::json!({"Item": {"id": {"N": id}, "l": {"L": [{"S": "}\"{\\"}]}}});
    let [one, two] = ["1", "2"].map(item);
    let wanted = [&one, &two].map(|it| it["Item"].to_string());
    for file in [
        format!("{one}{two}"),
        format!("{one}\r\u{feff}{two}\r\n\x1a"),
        format!("{one:#}\n{two:#}"),
        format!("[{one},{two}]"),
        format!("{:#}", serde_json::json!([one, two])),
    ] {
        assert_eq!(rows(&Format::Json, file.as_bytes()), wanted, "{file}");
    }
    let whole = one.to_string();
    for length in 1..whole.len() {
        let found =
            rows(&Format::Json, format!("{one}\r\n{}\r\n{two}", &whole[..length]).as_bytes());
        assert_eq!(found, [&wanted[0], "2: the line is not one JSON object", &wanted[1]]);
    }
}

#[test]
fn a_compressed_file_that_is_cut_off_is_reported_and_yields_no_partial_row() {
    for file in [gzip, zstd].map(|compress| compress(b"id\n123456789\n")) {
        for length in 5..file.len() {
            let mut rows = rows(&CSV, &file[..length]);
            assert!(rows.pop().unwrap().contains("damaged or cut off"));
            assert!(rows.iter().all(|row| row.contains("123456789")));
        }
    }
}

#[test]
fn hidden_files_and_folders_are_read_only_if_the_prefix_names_them() {
    assert!(holds_items("in/a.csv", "in") && holds_items("in/.old/a.csv", "in/.old"));
    assert!(!holds_items("in/.old/a.csv", "in/") && !holds_items(".DS_Store", ""));
}

#[test]
fn no_row_is_lost_or_misread_for_a_doubtful_header_or_an_open_list() {
    for (format, file, fault) in [
        (CSV, "1,a\n2,b\n3,id\n4,c\n", "3: the row names the key, but a row above it"),
        (
            CSV,
            "id,name\n1,a\nname,id\n7,2\n",
            "3: the row is a header with the columns in another order",
        ),
        (Format::Json, r#"[{"Item":{"id":{"N":"1"}}},"#, "1: the list is not closed"),
    ] {
        let last = rows(&format, file.as_bytes()).pop().unwrap();
        assert!(last.starts_with(fault), "{last}");
    }
    assert!(!holds_items("in/~$a.csv", "in/") && !holds_items("Thumbs.db", ""));
}

#[test]
fn a_title_is_skipped_and_a_row_that_could_be_data_is_not() {
    let read = |above: &str| named_rows(&CSV, &format!("{above}\nid,name,note\nx,,\n"));
    for title in [
        "Customers",
        "Customers,,",
        "Sales in 2024,,\n,,",
        "Customers,March,draft\n,,",
        "Customers, by region",
        "# Exported: 2024-03-01\n# Source: shop",
    ] {
        assert_eq!(read(title), [r#"{"id":{"S":"x"}}"#], "{title}");
    }
    for data in [
        "1,Ann,\n2,Bob,",
        "Ann,Smith,",
        "1,Ann",
        "A1,,",
        "ann,,",
        "Ann,,\nBob,,",
        "1,Ann,new\n,,",
        "Customers,March,draft",
    ] {
        assert!(matches!(&read(data)[..], [only] if only.contains("could be data")), "{data}");
    }
    assert!(named_rows(&CSV, "Ann\nid\nzoe\n")[0].contains("in line 1, could be data"));
}

#[test]
fn with_a_given_header_no_row_is_silently_taken_for_one() {
    let given = Format::Csv { delimiter: None, header: Some(vec!["id".into(), "name".into()]) };
    let found = named_rows(&given, "id,name\nid,name\n");
    assert!(found[0].starts_with("1: the row equals HeaderList"), "{found:?}");
    assert_eq!(found[1..], [r#"{"id":{"S":"id"},"name":{"S":"name"}}"#]);
}

#[test]
fn the_rows_lose_the_spaces_that_the_header_has_and_no_others() {
    for (file, id, name) in [
        ("name, id\nAnn, a1\n", "a1", "Ann"),
        ("name , id \r\nAnn  ,  a1  \r\n", "a1", "Ann"),
        ("\"id\", \"name\" \n\"a1\", \" Ann, B \" \n", "a1", " Ann, B "),
        ("name\t id\n Ann \t a1", "a1", " Ann "),
        ("name,id\nAnn , a1\n", " a1", "Ann "),
    ] {
        let wanted = serde_json::json!({"id": {"S": id}, "name": {"S": name}}).to_string();
        assert_eq!(named_rows(&CSV, file), [wanted], "{file}");
    }
}

/// Imports a folder with these files, and returns the number of rows of each file that was read.
async fn import(files: &[(&str, &[u8])], format: &Format) -> Result<Vec<usize>, Refusal> {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir_all(folder.path().join("in/more")).unwrap();
    for (name, content) in files {
        let path = folder.path().join("in").join(name);
        match content {
            [] => std::os::unix::fs::symlink("gone", path).unwrap(),
            _ => std::fs::write(path, content).unwrap(),
        }
    }
    let location = ringleader_config::archive::Location::Folder(folder.path().to_owned());
    let s3 = ringleader_config::archive::S3::default();
    let (bucket, mut counts) = (crate::object_store::open(&location, &s3).unwrap(), Vec::new());
    for file in Listing::read((&bucket, "in/"), format).await?.files {
        let mut reader = Reader::new(bucket.clone(), &file, format, &schema(KeyKind::S));
        let mut count = 0;
        while let Some(rows) = reader.rows().await? {
            count += rows.len();
        }
        counts.push(count);
    }
    Ok(counts)
}

#[tokio::test]
async fn no_data_file_is_passed_over_for_its_name() {
    let names = ["batch#2", "more/a.csv#13", "_started.csv", "manifest-files.csv", "_SUCCESS"];
    let files = names.map(|name| (name, &b"id\n1\n2\n"[..]));
    assert_eq!(import(&files, &CSV).await.unwrap(), [2; 4]);
    let broken_link = import(&[("a.csv", b"")], &CSV).await;
    assert!(matches!(broken_link, Err(Refusal::Bucket(Error::Missing(_)))), "{broken_link:?}");
}

#[tokio::test]
async fn a_file_that_decodes_only_in_part_is_refused_whole() {
    // In GBK, the first of these names happens to be valid UTF-8.
    let [lucky, other] = [&b"\xd0\xa1"[..], b"\xcd\xf5"];
    let json = |id: &[u8]| [br#"{"Item":{"id":{"S":""#, id, b"\"}}}\n"].concat();
    for (format, file) in [
        (CSV, [b"id\n", lucky, b"\n", other].concat()),
        (CSV, [b"id\n", other, b"\n", lucky].concat()),
        (Format::Json, [json(lucky), json(other)].concat()),
    ] {
        let found = import(&[("a", &file)], &format).await;
        assert!(matches!(found, Err(Refusal::Encoding(_))), "{found:?}");
        assert_eq!(import(&[("a.charset=gbk", &file)], &format).await.unwrap(), [2]);
    }
}

/// A bucket that lets the server read nothing outside the prefix of an import.
struct Confined;

impl Bucket for Confined {
    fn get(&self, name: &str, _: Option<std::ops::Range<u64>>) -> Reply<Bytes> {
        Box::pin(std::future::ready(Err(Error::Refused(format!("{name} is denied")))))
    }

    fn create(&self) -> Reply<()> {
        unreachable!()
    }

    fn put(&self, _: &str, _: Bytes) -> Reply<()> {
        unreachable!()
    }

    fn list(&self, _: &str) -> Reply<Vec<(String, u64)>> {
        unreachable!()
    }

    fn folders(&self, _: &str) -> Reply<Vec<String>> {
        unreachable!()
    }

    fn delete(&self, _: &str) -> Reply<()> {
        unreachable!()
    }
}

#[tokio::test]
async fn an_export_whose_manifests_are_denied_is_refused() {
    let bucket: Objects = std::rc::Rc::new(Confined);
    for (prefix, file, is_export) in [
        ("AWSDynamoDB/0123-ab/data/", "a.json", true),
        ("moved/data/", "a.json.gz", true),
        ("own/data/", "a.json", false),
        ("own/items/", "a.json.gz", false),
    ] {
        let objects = vec![(format!("{prefix}{file}"), 1)];
        let found = source::files(&bucket, (prefix, objects), &Format::Json).await;
        assert_eq!(matches!(found, Err(Refusal::Export(_))), is_export, "{prefix}");
        assert_eq!(found.is_ok(), !is_export, "{prefix}");
    }
}
