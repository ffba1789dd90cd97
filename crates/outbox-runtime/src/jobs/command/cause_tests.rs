//! Tests finding the cause in the output of common runtimes.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::cause::cause;

const SAMPLES: &[(&str, &str)] = &[
    ("connecting\ncurl: (7) Failed to connect\n\n", "curl: (7) Failed to connect"),
    ("Error: retrying\nfatal: no such user\nmake: *** [Makefile:2: send] Error 1", "fatal: no such user"),
    (
        "[eval]:1\nthrow new Error(\"full\")\n^\n\nError: full\n    at [eval]:1:7\n    at run (node:vm:209:10)\n\nNode.js v20.20.2",
        "Error: full",
    ),
    (
        "TypeError: fetch failed\n    at a.js:1:7\n    ... 4 lines matching cause stack trace ...\n    at b.js:51:3 {\n  \
         [cause]: Error: connect ECONNREFUSED\n      at a.js:1:57 {\n    errno: -111\n  }\n}\n\nNode.js v20.20.2",
        "Error: connect ECONNREFUSED",
    ),
    (
        "Error: Cannot find module 'nope'\nRequire stack:\n- /a.js\n    at load (loader:1:1) {\n  code: 'X'\n}\n\nNode.js v20",
        "Error: Cannot find module 'nope'",
    ),
    ("MailboxFull: ada\n    at a.js:1:16\n\nNode.js v20", "MailboxFull: ada"),
    ("throw \"text\"\n^\ntext\n(Use `node --trace-uncaught ...` to show where)\n\nNode.js v20", "text"),
    (
        "Traceback (most recent call last):\n  File \"a.py\", line 1\n    send()\nKeyError: 'a'\n\nDuring handling...\n\n\
         Traceback (most recent call last):\n  File \"a.py\", line 3\nOperationalError: refused\n(Background: https://x)",
        "OperationalError: refused",
    ),
    (
        "mail.rb:3:in `send': undefined method `ful' for nil (NoMethodError)\n\n  box.ful\n     ^^^^\nDid you mean?  full\n\
         \tfrom mail.rb:7:in `<main>'",
        "undefined method `ful' for nil (NoMethodError)",
    ),
    ("mail.rb:3:in 'Mail#send': full (RuntimeError)\n\tfrom mail.rb:7:in '<main>'", "full (RuntimeError)"),
    (
        "Exception in thread \"main\" java.io.IOException: full\n\tat Mail.main(Mail.java:3)",
        "java.io.IOException: full",
    ),
    (
        "Exception in thread \"main\" java.lang.RuntimeException: outer\n\tat Mail.main(Mail.java:3)\n\
         Caused by: java.io.IOException: full\n\tat Mail.send(Mail.java:9)\n\t... 1 more\n\
         \tSuppressed: java.io.IOException: close\n\t\tat Mail.close(Mail.java:12)",
        "java.io.IOException: full",
    ),
    ("panic: full\n\ngoroutine 1 [running]:\nmain.main()\n\t/mail.go:4 +0x25\nexit status 2", "panic: full"),
    ("\nthread 'main' (7) panicked at src/main.rs:2:5:\nfull\nnote: run with `RUST_BACKTRACE=1`", "full"),
    (
        "thread 'main' panicked at a.rs:2:5:\nfull\nstack backtrace:\n   0: mail::main\n         at ./a.rs:2:5\nnote: Some details",
        "full",
    ),
    (
        "Error: cannot send\n\nCaused by:\n    0: rejected\n    1: full\n\nStack backtrace:\n   0: main\n         at ./a.rs:2:5",
        "Error: cannot send: full",
    ),
];

#[test]
fn the_cause_is_found_for_each_runtime() {
    for (output, expected) in SAMPLES {
        assert_eq!(cause(&format!("starting\n{output}")).as_deref(), Some(*expected), "{output}");
    }
    assert_eq!(cause(" \n"), None);
}

#[test]
fn a_trace_that_the_program_has_survived_is_not_the_cause() {
    let output = format!("Error: timeout\n    at a.js:1:1\n{}quota exceeded", "sent one\n".repeat(20));
    assert_eq!(cause(&output).as_deref(), Some("quota exceeded"));
}

#[test]
fn any_mixture_of_lines_has_a_cause_of_one_line() {
    let lines: Vec<&str> = SAMPLES.iter().flat_map(|(output, _)| output.lines()).collect();
    let mut random = StdRng::seed_from_u64(1);
    for _ in 0..1000 {
        let mut output = "first".to_owned();
        for _ in 0..random.random_range(0..12) {
            let line = lines.choose(&mut random).unwrap();
            output = format!("{output}\n{}", &line[..random.random_range(line.len() / 2..=line.len())]);
        }
        assert!(cause(&output).is_some_and(|cause| !cause.is_empty() && !cause.contains('\n')), "{output}");
    }
}
