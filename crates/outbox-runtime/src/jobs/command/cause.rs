//! Finds the cause of a failure in a command's standard error.
//!
//! A program that reports its own error usually does so in its last line. After an uncaught error, however, most runtimes
//! end with a stack trace or a hint, and the cause is at a known position before it.

/// A stack trace that more lines than this follow belongs to an error that the program has survived.
const MAX_LINES_AFTER_TRACE: usize = 10;

/// The maximum length of an exception's message, in lines.
const MAX_MESSAGE_LINES: usize = 50;

/// The starts of the lines that runtimes and launchers print after an error.
const TRAILERS: [&str; 7] =
    ["Node.js v", "(Use `node ", "exit status ", "make: ***", "npm error", "npm ERR!", "goroutine "];

/// Returns the error of the stack trace that ends the output or, if there is none, the last line that says something.
pub(super) fn cause(output: &str) -> Option<String> {
    let lines = || output.lines().map(str::trim).filter(|line| line.contains(char::is_alphanumeric));
    traced_cause(output).or_else(|| {
        lines().rfind(|line| !is_trailer(line)).or_else(|| lines().next_back()).map(str::to_owned)
    })
}

/// Returns the error of the stack trace that ends the output.
pub(super) fn traced_cause(output: &str) -> Option<String> {
    let lines: Vec<&str> = output.lines().filter(|line| !line.trim().is_empty()).collect();
    let mut plain_lines = 0;
    for (index, line) in lines.iter().enumerate().rev() {
        let (before, after) = (&lines[..index], &lines[index + 1..]);
        let found = python(line, after).or_else(|| go(line, after)).or_else(|| ruby(line));
        let found = found.or_else(|| rust_panic(line, after)).or_else(|| java_or_node(before, line));
        let found = found.map(str::trim).filter(|cause| !cause.is_empty());
        if let Some(cause) = found.map(str::to_owned).or_else(|| rust_chain(before, line, after)) {
            return Some(cause);
        }
        // In Go, only the second line of each frame is indented.
        let is_trace = is_indented(line) || after.first().is_some_and(|next| next.starts_with('\t'));
        plain_lines += usize::from(!is_trace && !is_trailer(line));
        if plain_lines > MAX_LINES_AFTER_TRACE {
            break;
        }
    }
    None
}

fn is_trailer(line: &str) -> bool {
    TRAILERS.iter().any(|trailer| line.starts_with(trailer))
}

fn is_indented(line: &str) -> bool {
    line.starts_with([' ', '\t'])
}

/// The exception follows the frames.
fn python<'a>(line: &str, after: &[&'a str]) -> Option<&'a str> {
    let is_start = line.starts_with("Traceback (most recent call last):");
    is_start.then(|| after.iter().copied().find(|line| !is_indented(line)))?
}

fn go<'a>(line: &'a str, after: &[&str]) -> Option<&'a str> {
    let is_start = line.starts_with("panic: ") || line.starts_with("fatal error: ");
    (is_start && after.iter().any(|line| line.starts_with("goroutine "))).then_some(line)
}

/// The format is `mail.rb:3:in 'send': MESSAGE (CLASS)`.
fn ruby(line: &str) -> Option<&str> {
    let (location, rest) = line.split_once(":in ").filter(|_| !is_indented(line))?;
    let is_frame = location.ends_with(|c: char| c.is_ascii_digit()) && rest.starts_with(['`', '\'']);
    rest.split_once("': ").filter(|_| is_frame).map(|(_, message)| message)
}

/// The message follows `thread 'main' panicked at src/main.rs:2:5:`.
fn rust_panic<'a>(line: &'a str, after: &[&'a str]) -> Option<&'a str> {
    let is_start = line.starts_with("thread '") && line.contains(" panicked at ");
    is_start.then(|| after.first().copied().filter(|_| line.ends_with(':')).unwrap_or(line))
}

/// `anyhow` prints `Error: MESSAGE`, and then an indented list of causes or a backtrace.
fn rust_chain(before: &[&str], line: &str, after: &[&str]) -> Option<String> {
    let error = before.last().filter(|error| error.starts_with("Error: "))?;
    match line {
        "Stack backtrace:" => Some((*error).to_owned()),
        "Caused by:" => {
            let root = after.iter().take_while(|line| is_indented(line)).last()?.trim();
            let numbered = root.split_once(": ").filter(|(number, _)| number.parse::<u32>().is_ok());
            Some(format!("{error}: {}", numbered.map_or(root, |(_, message)| message)))
        }
        _ => None,
    }
}

/// The exception precedes frames that start with `at`. The last exception in a chain is the root cause.
fn java_or_node<'a>(before: &[&'a str], line: &str) -> Option<&'a str> {
    let is_frame = |line: &str| is_indented(line) && line.trim_start().starts_with("at ");
    if !is_frame(line) {
        return None;
    }
    // A Rust backtrace has such lines too.
    let is_message = |line: &&str| !is_frame(line) && !line.eq_ignore_ascii_case("stack backtrace:");
    let message = || before.iter().copied().rev().take(MAX_MESSAGE_LINES).take_while(is_message);
    message().find_map(exception).or_else(|| message().next().filter(|line| !is_indented(line)))
}

/// Returns the class and message if the line introduces an exception.
fn exception(line: &str) -> Option<&str> {
    let in_thread = || Some(line.strip_prefix("Exception in thread \"")?.split_once("\" ")?.1);
    let labelled = line.strip_prefix("Caused by: ").or_else(|| line.trim_start().strip_prefix("[cause]: "));
    let class = line.split([':', ' ', '\t']).next()?;
    let is_class = class.ends_with("Error") || class.ends_with("Exception") || class == "error";
    labelled.or_else(in_thread).or(is_class.then_some(line))
}
