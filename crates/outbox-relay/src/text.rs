//! Helpers for reading user-supplied files: encoding detection, size limits and `~` expansion.

use std::io::{self, Read};
use std::path::PathBuf;

use bytesize::ByteSize;
use encoding_rs::Encoding;

/// Input that could not be decoded. It is either binary data or text in a legacy encoding.
#[derive(Debug)]
pub(crate) struct Undecodable {
    /// The original bytes.
    pub(crate) bytes: Vec<u8>,
    /// The first line that is not valid UTF-8, counted from 1.
    pub(crate) line: usize,
}

/// Decodes UTF-8, or UTF-16 with a byte-order mark. Any byte-order mark is removed.
pub(crate) fn decode(bytes: Vec<u8>) -> Result<String, Undecodable> {
    if let Some((encoding, mark)) = Encoding::for_bom(&bytes)
        && let Some(text) = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..])
    {
        return Ok(text.into_owned());
    }
    String::from_utf8(bytes).map_err(|error| {
        let valid = error.utf8_error().valid_up_to();
        let bytes = error.into_bytes();
        Undecodable { line: bytes[..valid].iter().filter(|byte| **byte == b'\n').count() + 1, bytes }
    })
}

/// Reads all of `source`, and fails if it is longer than `limit` bytes.
pub(crate) fn read_at_most(source: impl Read, limit: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(limit as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > limit {
        let limit = ByteSize::b(limit as u64).display().iec();
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, format!("the input is larger than {limit}")));
    }
    Ok(bytes)
}

/// Expands a leading `~/` to the home directory.
pub(crate) fn expand_home(path: impl Into<PathBuf>) -> PathBuf {
    let path = path.into();
    match (path.strip_prefix("~"), std::env::home_dir()) {
        (Ok(inner), Some(home)) => home.join(inner),
        _ => path,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_selects_the_encoding() {
        for (bytes, text) in [
            (&b"\xEF\xBB\xBF{}"[..], "{}"),
            (b"\xFF\xFE\xFC\0b\0", "üb"),
            (b"\xFE\xFF\0\xFC\0b", "üb"),
            ("üb\u{feff}".as_bytes(), "üb\u{feff}"),
            (b"", ""),
        ] {
            assert_eq!(decode(bytes.to_vec()).unwrap(), text);
        }
    }

    #[test]
    fn undecodable_bytes_are_returned_unchanged() {
        for (bytes, line) in [(&b"a\nb\n\xFC"[..], 3), (b"\xFF\xFEa", 1)] {
            let unmarked = decode(bytes.to_vec()).unwrap_err();
            assert_eq!((unmarked.bytes.as_slice(), unmarked.line), (bytes, line));
        }
    }

    #[test]
    fn input_over_the_size_limit_is_rejected() {
        assert_eq!(read_at_most(&b"1234"[..], 4).unwrap(), b"1234");
        assert_eq!(
            read_at_most(io::repeat(0), 2048).unwrap_err().to_string(),
            "the input is larger than 2.0 KiB"
        );
    }

    #[test]
    fn only_a_leading_tilde_component_is_expanded() {
        let home = std::env::home_dir().unwrap();
        assert_eq!(expand_home("~/a/b"), home.join("a/b"));
        for path in ["/~/a", "a/~", "~a/b", ""] {
            assert_eq!(expand_home(path), PathBuf::from(path));
        }
    }
}
