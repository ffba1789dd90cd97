//! Binary encodings of PostgreSQL types that sqlx does not support, and helpers for decoding columns.

use outbox_store::{RowRef, StoreError};
use sqlx::encode::IsNull;
use sqlx::error::BoxDynError;
use sqlx::postgres::types::Oid;
use sqlx::postgres::{PgArgumentBuffer, PgHasArrayType, PgRow, PgTypeInfo};
use sqlx::{ColumnIndex, Decode, Encode, Postgres, Row, Type, ValueRef};
use time::{Duration, OffsetDateTime};

use crate::error::{decode_error, store_error};

const TID: PgTypeInfo = PgTypeInfo::with_oid(Oid(27));
const TID_ARRAY: u32 = 1010;
const INT8: u32 = 20;
const TIMESTAMPTZ: u32 = 1184;
const XID8: u32 = 5069;
const INT8_ARRAY: u32 = 1016;
const TIMESTAMPTZ_ARRAY: u32 = 1185;
const XID8_ARRAY: u32 = 271;

/// Converts a duration to whole milliseconds, saturating on overflow.
pub(crate) fn millis(duration: std::time::Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX / 1_000_000).min(i64::MAX / 1_000_000)
}

/// Returns one field of each item, as an array parameter.
pub(crate) fn column<'i, I, T>(items: &'i [I], value: impl Fn(&'i I) -> T) -> Vec<T> {
    items.iter().map(value).collect()
}

/// The physical location of a row (`ctid`): a block number and an offset, packed into a [`RowRef`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tid(pub(crate) RowRef);

impl Type<Postgres> for Tid {
    fn type_info() -> PgTypeInfo {
        TID
    }
}

impl PgHasArrayType for Tid {
    fn array_type_info() -> PgTypeInfo {
        PgTypeInfo::with_oid(Oid(TID_ARRAY))
    }
}

impl Encode<'_, Postgres> for Tid {
    fn encode_by_ref(&self, buffer: &mut PgArgumentBuffer) -> Result<IsNull, BoxDynError> {
        // The wire format is a four-byte block number and a two-byte offset: the low six bytes of the value.
        buffer.extend_from_slice(&self.0.0.to_be_bytes()[2..]);
        Ok(IsNull::No)
    }
}

impl Decode<'_, Postgres> for Tid {
    fn decode(value: sqlx::postgres::PgValueRef<'_>) -> Result<Self, BoxDynError> {
        let bytes: [u8; 6] = value.as_bytes()?.try_into()?;
        let mut packed = [0; 8];
        packed[2..].copy_from_slice(&bytes);
        Ok(Self(RowRef(u64::from_be_bytes(packed))))
    }
}

/// A value of the PostgreSQL type that `OID` identifies. The value is kept in its wire format so that it can
/// be sent back unchanged. This preserves values such as infinite timestamps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Opaque<const OID: u32>(Box<[u8]>);

pub(crate) type Timestamp = Opaque<TIMESTAMPTZ>;
pub(crate) type Tids = Opaque<TID_ARRAY>;
pub(crate) type Xids = Opaque<XID8_ARRAY>;
pub(crate) type Seqs = Opaque<INT8_ARRAY>;
pub(crate) type Timestamps = Opaque<TIMESTAMPTZ_ARRAY>;

impl PgHasArrayType for Timestamp {
    fn array_type_info() -> PgTypeInfo {
        PgTypeInfo::with_oid(Oid(TIMESTAMPTZ_ARRAY))
    }
}

impl Timestamp {
    pub(crate) fn minus_infinity() -> Self {
        Self::from_raw(i64::MIN)
    }

    /// Wraps a value of [`Timestamp::to_raw`].
    pub(crate) fn from_raw(raw: i64) -> Self {
        Self(Box::new(raw.to_be_bytes()))
    }

    /// Returns the number by which PostgreSQL represents this timestamp.
    pub(crate) fn to_raw(&self) -> Option<i64> {
        self.0.as_ref().try_into().ok().map(i64::from_be_bytes)
    }
}

impl Xids {
    pub(crate) fn iter(&self) -> impl Iterator<Item = i64> {
        elements(&self.0)
    }

    pub(crate) fn empty() -> Self {
        Self(empty_array(XID8))
    }
}

impl Seqs {
    pub(crate) fn iter(&self) -> impl Iterator<Item = i64> {
        elements(&self.0)
    }

    pub(crate) fn empty() -> Self {
        Self(empty_array(INT8))
    }
}

impl Timestamps {
    pub(crate) fn iter(&self) -> impl Iterator<Item = Timestamp> {
        elements(&self.0).map(|micros| Opaque(Box::new(micros.to_be_bytes())))
    }

    pub(crate) fn empty() -> Self {
        Self(empty_array(TIMESTAMPTZ))
    }
}

/// Decodes a one-dimensional array of eight-byte integers. After the header, each element has a four-byte
/// length prefix.
fn elements(array: &[u8]) -> impl Iterator<Item = i64> {
    const HEADER: usize = 20;
    let (elements, _) = array.get(HEADER..).unwrap_or_default().as_chunks::<12>();
    elements.iter().map(|&[_, _, _, _, value @ ..]| i64::from_be_bytes(value))
}

fn empty_array(element: u32) -> Box<[u8]> {
    let no_dimensions = 0_i32.to_be_bytes();
    let no_nulls = 0_i32.to_be_bytes();
    [no_dimensions, no_nulls, element.to_be_bytes()].concat().into()
}

impl<const OID: u32> Type<Postgres> for Opaque<OID> {
    fn type_info() -> PgTypeInfo {
        PgTypeInfo::with_oid(Oid(OID))
    }
}

impl<const OID: u32> Encode<'_, Postgres> for Opaque<OID> {
    fn encode_by_ref(&self, buffer: &mut PgArgumentBuffer) -> Result<IsNull, BoxDynError> {
        buffer.extend_from_slice(&self.0);
        Ok(IsNull::No)
    }
}

impl<const OID: u32> Decode<'_, Postgres> for Opaque<OID> {
    fn decode(value: sqlx::postgres::PgValueRef<'_>) -> Result<Self, BoxDynError> {
        Ok(Self(value.as_bytes()?.into()))
    }
}

/// Decodes a timestamp column. Values outside the years 0 to 9999, including infinities, are clamped to that
/// range.
pub(crate) fn time_at<I: ColumnIndex<PgRow> + std::fmt::Display>(
    row: &PgRow,
    column: I,
) -> Result<OffsetDateTime, sqlx::Error> {
    let raw = row.try_get_raw(&column)?;
    let bytes = raw.as_bytes().map_err(sqlx::Error::Decode)?;
    let micros: [u8; 8] =
        bytes.try_into().map_err(|_| decode_error(format!("{column} is not a timestamp")))?;
    Ok(from_micros(i64::from_be_bytes(micros)))
}

pub(crate) fn optional_time(row: &PgRow, column: &str) -> Result<Option<OffsetDateTime>, sqlx::Error> {
    bytes_at(row, column)?.map(|_| time_at(row, column)).transpose()
}

/// Decodes every row with `read_row`.
pub(crate) fn read<T>(
    rows: &[PgRow],
    read_row: impl Fn(&PgRow) -> Result<T, sqlx::Error>,
) -> Result<Vec<T>, StoreError> {
    rows.iter().map(read_row).collect::<Result<_, _>>().map_err(store_error)
}

/// Decodes an integer column as a count. Negative values become zero.
pub(crate) fn count(row: &PgRow, column: &str) -> Result<u32, sqlx::Error> {
    row.try_get::<i32, _>(column).map(|count| u32::try_from(count).unwrap_or(0))
}

pub(crate) fn big_count(row: &PgRow, column: &str) -> Result<u64, sqlx::Error> {
    row.try_get::<i64, _>(column).map(|count| u64::try_from(count).unwrap_or(0))
}

/// Returns a column's raw bytes, or `None` for NULL. For `json` and `bytea` columns, the bytes are exactly
/// the stored content.
pub(crate) fn bytes_at<I: ColumnIndex<PgRow>>(row: &PgRow, column: I) -> Result<Option<&[u8]>, sqlx::Error> {
    let raw = row.try_get_raw(column)?;
    if raw.is_null() {
        return Ok(None);
    }
    raw.as_bytes().map(Some).map_err(sqlx::Error::Decode)
}

fn from_micros(since_2000: i64) -> OffsetDateTime {
    const Y2000: OffsetDateTime = time::macros::datetime!(2000-01-01 00:00 UTC);
    // Clamp to year 0, because RFC 3339 cannot represent negative years.
    Y2000
        .saturating_add(Duration::microseconds(since_2000))
        .max(time::macros::datetime!(0000-01-01 00:00 UTC))
}

#[cfg(test)]
mod tests {
    use time::macros::datetime;

    use super::*;

    #[test]
    fn arrays_are_read() {
        assert_eq!(Seqs::empty().iter().count(), 0);
        let of_two = [
            &[0; 20][..],
            &8_i32.to_be_bytes(),
            &7_i64.to_be_bytes(),
            &8_i32.to_be_bytes(),
            &(-1_i64).to_be_bytes(),
        ];
        let seqs = Opaque::<INT8_ARRAY>(of_two.concat().into());
        assert_eq!(seqs.iter().collect::<Vec<_>>(), [7, -1]);
    }

    #[test]
    fn out_of_range_timestamps_are_clamped() {
        assert_eq!(from_micros(0), datetime!(2000-01-01 00:00 UTC));
        assert_eq!(from_micros(-1_000_000), datetime!(1999-12-31 23:59:59 UTC));
        assert_eq!(from_micros(i64::MAX).year(), 9999);
        assert_eq!(from_micros(i64::MIN).year(), 0);
    }

    #[test]
    fn an_empty_array_has_no_dimensions() {
        assert_eq!(&*Xids::empty().0, [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x13, 0xcd]);
    }
}
