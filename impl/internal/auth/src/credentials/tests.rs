//! Tests which keys the various forms of a credentials file yield.

use super::*;

/// Expands the abbreviations `<key>`, `<secret>` and `<token>`.
fn file(short: &str) -> String {
    short.replace("<key>", KEY).replace("<secret>", SECRET).replace("<token>", TOKENS[1])
}

/// Formats each profile as `name key secret token`.
fn profiles(credentials: &Credentials) -> String {
    let describe = |(name, key, secret): &(String, String, Secret)| {
        assert!(credentials.find(key).contains(secret));
        let Secret { secret_key, session_token } = secret;
        format!("{name} {key} {secret_key} {}", session_token.as_deref().unwrap_or("-"))
    };
    credentials.profiles.iter().map(describe).collect::<Vec<_>>().join(", ")
}

#[track_caller]
fn assert_forms(forms: &[(&str, &str)]) {
    for &(text, expected) in forms {
        let found = Credentials::parse(&file(text)).map(|it| profiles(&it));
        assert_eq!(found.as_deref(), Ok(expected), "{text:?}");
    }
}

/// The expected values are those of botocore 1.43.
#[test]
fn a_file_gives_the_keys_that_botocore_gets() {
    assert_forms(&[
        ("# note\n[a]\n<key>=A\n; note\n<secret> = s=1\nregion = x\n\n[empty]", "a A s=1 -"),
        ("[a]\nAWS_ACCESS_KEY_ID=A\nAws_Secret_Access_Key=Ss", "a A Ss -"),
        (
            "[a]\n<key>=A\n<secret>=s\n[b]\nAWS_ACCESS_KEY_ID=B\nAWS_SECRET_ACCESS_KEY=t",
            "a A s -, b B t -",
        ),
        ("[a]\n<key>=A\n<secret>=s\n<token> =\n", "a A s -"),
        ("[a]\n<key>=A\n<secret>=s\n<token> = t\n", "a A s t"),
        ("[a]\n<key>=A\n<secret>=s\n<token>=t\naws_security_token=old", "a A s old"),
        ("[a]\n<key>=A\n<secret>=s\n<token>=t\naws_security_token=", "a A s -"),
        ("[a]\n<key>=A\n<secret>=s\n[b]\n<key>=A\n<secret>=s", "a A s -, b A s -"),
        ("[a]\n<key>: A\n<secret> :s=:1", "a A s=:1 -"),
        ("[a] # note\n<key>=A\n<secret>=s", "a A s -"),
        ("[a] ; see [b]\n<key>=A\n<secret>=s", "a] ; see [b A s -"),
        ("[a]\r<key>=A\r<secret>=s\r", "a A s -"),
        ("[a]\r\n<key>=A\r\n<secret>=s\r\n", "a A s -"),
        ("[a]\n<key>=\"A\"\n<secret>=s # not a comment", "a \"A\" s # not a comment -"),
        ("[a]\n<key>\t=\u{a0}A\u{1f}\n<secret>=%(x)s$y", "a A %(x)s$y -"),
        ("[a]\n\t<key>=A\n\t<secret>=s\n[b]\n  <key>=B\n <secret>=t", "a A s -, b B t -"),
        ("[a]\ns3 =\n  <key> = X\n  style = path\n<key>=A\n<secret>=s", "a A s -"),
        ("[a]\nnote = long\n  text\n  [b]\n<key>=A\n<secret>=s", "a A s -"),
        ("[a]\n<key>=A\n<secret>=s\n\n# note\n  t\n\n", "a A s\n\nt -"),
        ("[a]\n<key>=A\n[DEFAULT]\n<secret>=s\n[b]\n<key>=B\n<secret>=t", "a A s -, b B t -"),
        ("[DEFAULT]\n<token>=t\n[a]\n<key>=A\n<secret>=s", "a A s t"),
        ("[DEFAULT]\n<key>=A\n<secret>=s\n[a]\n<token>=t", "a A s t"),
        ("[default]\n<token>=t\n[a]\n<key>=A\n<secret>=s", "a A s -"),
        ("[half]\n<key>=X\n[other]\n<secret>=y\n[a]\n<key>=A\n<secret>=s", "a A s -"),
    ]);
}

/// botocore gets no key from these.
#[test]
fn some_files_that_botocore_refuses_are_read() {
    assert_forms(&[
        ("[DEFAULT]\n<key>=A\n<secret>=s", "DEFAULT A s -"),
        ("[a]\n<key>=X\n<key>=A\n<secret>=s\n[a]\n<key>=B\n<secret>=t", "a A s -, a B t -"),
        ("[]\n<key>=A\n<secret>=s", " A s -"),
        ("[a]\n<key> =\n  A\n<secret>=s", "a A s -"),
    ]);
}

#[test]
fn a_profile_that_gives_no_key_causes_a_warning() {
    for (profile, expected) in [
        ("<key>=B", "profile \"b\" has a key but no aws_secret_access_key"),
        ("<key>=B\n<secret>=", "profile \"b\" has a key but no aws_secret_access_key"),
        ("<secret>=t", "profile \"b\" has a secret but no aws_access_key_id"),
        ("region=x\n  <key>=B\n  <secret>=t", "in profile \"b\", a credential is indented deeper"),
    ] {
        let text = file(&format!("[a]\n<key>=A\n<secret>=s\n[b]\n{profile}"));
        let (credentials, warnings) = Credentials::parse_with_warnings(&text).unwrap();
        assert_eq!(format!("{credentials:?}"), r#"{"A"}"#);
        assert!(matches!(&warnings[..], [it] if it.starts_with(expected)), "{warnings:?}");
    }
}

#[test]
fn a_file_whose_only_secret_is_indented_is_refused() {
    let refusal = Credentials::parse(&file("[a]\n<key>=A\n  <secret>=s")).unwrap_err();
    assert!(refusal.contains("a credential is indented deeper"), "{refusal}");
}

#[test]
fn quotes_and_inline_comments_cause_a_warning() {
    for (secret, expected) in [("'s'", 1), ("s # note", 1), ("s#;'", 0)] {
        let text = file(&format!("[a]\n<key>=A\n<secret>={secret}"));
        assert_eq!(Credentials::parse_with_warnings(&text).unwrap().1.len(), expected, "{secret}");
    }
}

#[test]
fn one_key_may_have_two_secrets() {
    assert_forms(&[("[x]\n<key>=A\n<secret>=s\n[y]\n<key>=A\n<secret>=t", "x A s -, y A t -")]);
}

#[test]
fn an_error_names_its_cause() {
    for (text, expected) in [
        ("", "no section has aws_access_key_id and aws_secret_access_key"),
        ("[x]\n", "no section has aws_access_key_id and aws_secret_access_key"),
        ("a = b", "line 1 comes before the first [section]"),
        ("[x]\r\n\rhello", "line 3 is neither a [section] nor name = value"),
        ("[x]\n<key> = A\n", "profile \"x\" has a key but no aws_secret_access_key"),
    ] {
        assert_eq!(Credentials::parse(&file(text)), Err(expected.to_owned()), "{text:?}");
    }
}

#[test]
fn profiles_are_found_by_name_and_by_position() {
    let text = file("[none]\n[z]\n<key>=Z\n<secret>=s\n[ a ]\n<key>=A\n<secret>=t");
    let credentials = Credentials::parse(&text).unwrap();
    let pair =
        |found: Option<(&str, &Secret)>| found.map(|(key, it)| [key, &it.secret_key].concat());
    assert_eq!(pair(credentials.first()).as_deref(), Some("Zs"));
    assert_eq!(pair(credentials.profile("a")).as_deref(), Some("At"));
    assert_eq!(pair(credentials.profile("none")), None);
}
