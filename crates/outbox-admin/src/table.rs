//! Lays out the tables of the command line. Nothing is truncated: a cell that does not fit is wrapped, or printed below
//! its row.

use crate::format::capitalized;
use crate::terminal::escape;
use crate::wrap::{self, length};

const GAP: &str = "  ";

/// Longer cells are the first to leave a row. The last column is wrapped in place if it has at least this much room.
const LONG_CELL_WIDTH: usize = 48;

/// Stands for a long cell in a column that also has short ones.
const MOVED_CELL: &str = "(below)";

/// The indent of the further lines of a cell below its row.
const MOVED_CELL_INDENT: usize = 4;

struct Column<'a> {
    heading: &'a str,
    cells: Vec<String>,
    /// `None` if all cells are printed below their rows.
    width: Option<usize>,
}

impl Column<'_> {
    fn values(&self) -> impl Iterator<Item = &String> {
        self.cells.iter().filter(|cell| has_value(cell))
    }

    /// Commands are never wrapped, so that they work as pasted.
    fn has_commands(&self) -> bool {
        self.heading.ends_with("COMMAND")
    }
}

fn has_value(cell: &str) -> bool {
    !matches!(cell, "" | "-")
}

/// Returns the lines of a table that fits `width` columns, except for any word or command that is longer than a line.
pub fn lines<const N: usize>(headings: [&str; N], rows: &[[String; N]], width: usize) -> Vec<String> {
    let column = |(index, heading): (usize, _)| {
        let cells: Vec<String> = rows.iter().map(|row| escape(&row[index]).into_owned()).collect();
        let width = cells.iter().map(|cell| length(cell)).chain([length(heading)]).max();
        Column { heading, cells, width }
    };
    let mut columns: Vec<Column<'_>> = headings.into_iter().enumerate().map(column).collect();
    let wraps_last = columns.split_last().is_some_and(|(last, others)| {
        !last.has_commands() && row_width(others) + GAP.len() + LONG_CELL_WIDTH <= width
    });
    if !wraps_last {
        narrow(&mut columns, width);
    }
    let heading = columns.iter().filter_map(|column| Some(padded(column.heading, column.width?)));
    let mut lines = vec![heading.collect::<String>().trim_end().to_owned()];
    for row in 0..rows.len() {
        match columns.split_last().filter(|_| wraps_last) {
            Some((last, others)) => {
                let start = row_line(others, row);
                lines.extend(wrap::paragraph(&start, &last.cells[row], length(&start), width));
            }
            None => {
                lines.push(row_line(&columns, row).trim_end().to_owned());
                lines.extend(moved_cells(&columns, row, width));
            }
        }
    }
    lines
}

fn row_width(columns: &[Column<'_>]) -> usize {
    let with_gaps: usize = columns.iter().filter_map(|column| Some(column.width? + GAP.len())).sum();
    with_gaps.saturating_sub(GAP.len())
}

/// Moves cells out of the rows until those fit: the long cells, then the empty columns, and then columns from the right.
/// The first column and the state always stay.
fn narrow(columns: &mut [Column<'_>], width: usize) {
    while row_width(columns) > width
        && let Some(widest) = columns.iter_mut().max_by_key(|column| column.width)
        && widest.width > Some(LONG_CELL_WIDTH)
    {
        let short =
            widest.values().map(|cell| length(cell)).filter(|length| *length <= LONG_CELL_WIDTH).max();
        widest.width = short.map(|short| short.max(length(widest.heading)).max(MOVED_CELL.len()));
    }
    if let Some(first) = columns.first_mut() {
        first.width.get_or_insert(length(first.heading).max(MOVED_CELL.len()));
    }
    while row_width(columns) > width
        && let Some(column) = (columns.iter_mut().skip(1))
            .filter(|column| column.width.is_some() && column.heading != "STATE")
            .max_by_key(|column| column.values().next().is_none())
    {
        column.width = None;
    }
}

fn padded(cell: &str, width: usize) -> String {
    let cell = if length(cell) > width { MOVED_CELL } else { cell };
    format!("{cell}{}{GAP}", " ".repeat(width.saturating_sub(length(cell))))
}

fn row_line(columns: &[Column<'_>], row: usize) -> String {
    columns.iter().filter_map(|column| Some(padded(&column.cells[row], column.width?))).collect()
}

/// Returns the lines below a row. Each cell is labelled with its heading, and short cells share a line.
fn moved_cells(columns: &[Column<'_>], row: usize, width: usize) -> Vec<String> {
    let (mut lines, mut can_share_line) = (Vec::<String>::new(), false);
    for column in columns {
        let cell = &column.cells[row];
        if !has_value(cell) || column.width >= Some(length(cell)) {
            continue;
        }
        let label = format!("{GAP}{}: ", capitalized(&column.heading.to_lowercase()));
        let is_short = length(cell) <= LONG_CELL_WIDTH;
        match lines.last_mut() {
            _ if column.has_commands() => lines.push(label + cell),
            Some(line)
                if can_share_line && is_short && length(line) + length(&label) + length(cell) <= width =>
            {
                line.extend([label.as_str(), cell]);
            }
            _ => lines.extend(wrap::paragraph(&label, cell, MOVED_CELL_INDENT, width)),
        }
        can_share_line = is_short && !column.has_commands();
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table<const N: usize>(headings: [&str; N], rows: &[[&str; N]], width: usize) -> Vec<String> {
        lines(headings, &rows.iter().map(|row| row.map(str::to_owned)).collect::<Vec<_>>(), width)
    }

    #[test]
    fn a_last_column_with_enough_room_is_wrapped_in_place() {
        let (a, b) = ("a".repeat(30), "b".repeat(30));
        let lines = table(["ID", "ERROR"], &[["1", &format!("{a} {b}")]], 60);
        assert_eq!(lines, ["ID  ERROR".to_owned(), format!("1   {a}"), format!("    {b}")]);
    }

    #[test]
    fn only_the_long_cells_of_a_column_move_below_their_rows() {
        let long = "k".repeat(50);
        let lines = table(["ID", "KEY", "TYPE"], &[["1", "short", "a"], ["2", &long, "b"]], 59);
        assert_eq!(
            lines,
            ["ID  KEY      TYPE", "1   short    a", "2   (below)  b", &format!("  Key: {long}")]
        );
    }

    #[test]
    fn empty_columns_and_then_the_last_ones_make_room_for_the_state() {
        let lines =
            table(["ID", "KEY", "QUEUE", "TYPE", "SINK", "STATE"], &[["1", "-", "q", "t", "s", "ok"]], 20);
        assert_eq!(lines, ["ID  QUEUE  STATE", "1   q      ok", "  Type: t  Sink: s"]);
    }
}
