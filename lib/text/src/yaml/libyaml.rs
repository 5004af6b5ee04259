//! A safe interface to libyaml's parser and emitter.

#![allow(unsafe_code)]

use std::{
    ffi::{CStr, c_int, c_void},
    marker::PhantomData,
    mem::MaybeUninit,
    ptr,
};

use unsafe_libyaml as unsafe_yaml;

use super::error::Error;

pub enum Event {
    /// The start of the text, or the start or the end of a document.
    Boundary,
    EndOfText,
    Alias(String),
    Scalar {
        anchor: Option<String>,
        tag: Option<String>,
        text: String,
        is_plain: bool,
    },
    ListStart {
        anchor: Option<String>,
    },
    MapStart {
        anchor: Option<String>,
    },
    /// The end of a list or a map.
    End,
}

pub struct Parser<'a> {
    /// It points to itself, so it must not move.
    state: *mut unsafe_yaml::yaml_parser_t,
    text: &'a str,
}

impl<'a> Parser<'a> {
    pub fn new(text: &'a str) -> Self {
        let state = Box::into_raw(Box::new(MaybeUninit::<unsafe_yaml::yaml_parser_t>::uninit())).cast();
        // SAFETY: `state` has room for a parser, and `text` outlives it. libyaml aborts if it cannot allocate.
        unsafe {
            assert!(unsafe_yaml::yaml_parser_initialize(state).ok);
            unsafe_yaml::yaml_parser_set_encoding(state, unsafe_yaml::YAML_UTF8_ENCODING);
            unsafe_yaml::yaml_parser_set_input_string(state, text.as_ptr(), text.len() as u64);
        }
        Self { state, text }
    }

    /// The next event, and the line on which it starts.
    pub fn read_event(&mut self) -> Result<(Event, u32), Error> {
        let mut raw = MaybeUninit::<unsafe_yaml::yaml_event_t>::uninit();
        // SAFETY: The parser is initialized. On success it has filled the event, which is copied before it is freed.
        unsafe {
            if unsafe_yaml::yaml_parser_parse(self.state, raw.as_mut_ptr()).fail {
                return Err(self.error());
            }
            let event = raw.assume_init_mut();
            let copy = (copy_event(event), line(event.start_mark));
            unsafe_yaml::yaml_event_delete(event);
            Ok(copy)
        }
    }

    fn error(&self) -> Error {
        // SAFETY: The parser is initialized, and no call is changing it.
        let state = unsafe { &*self.state };
        // SAFETY: The problem is null or a constant C string.
        let problem = unsafe { copy_text(state.problem.cast()) }.unwrap_or_default();
        if state.error == unsafe_yaml::YAML_READER_ERROR {
            let lines_before = self.text.bytes().take(state.problem_offset as usize).filter(|byte| *byte == b'\n').count();
            return Error::invalid(lines_before as u32 + 1, problem);
        }
        Error::invalid(line(state.problem_mark), problem)
    }
}

impl Drop for Parser<'_> {
    fn drop(&mut self) {
        // SAFETY: `new` boxed and initialized it.
        unsafe {
            unsafe_yaml::yaml_parser_delete(self.state);
            drop(Box::from_raw(self.state.cast::<MaybeUninit<unsafe_yaml::yaml_parser_t>>()));
        }
    }
}

fn line(mark: unsafe_yaml::yaml_mark_t) -> u32 {
    u32::try_from(mark.line + 1).unwrap_or(u32::MAX)
}

/// # Safety
/// `text` is null or a C string.
unsafe fn copy_text(text: *const u8) -> Option<String> {
    // SAFETY: See above.
    (!text.is_null()).then(|| unsafe { CStr::from_ptr(text.cast()) }.to_string_lossy().into_owned())
}

/// # Safety
/// The parser has filled `event`.
unsafe fn copy_event(event: &unsafe_yaml::yaml_event_t) -> Event {
    // SAFETY: The type says which member of the union is filled. A scalar's value is never null, and has `length` bytes.
    unsafe {
        match event.type_ {
            unsafe_yaml::YAML_ALIAS_EVENT => Event::Alias(copy_text(event.data.alias.anchor).unwrap_or_default()),
            unsafe_yaml::YAML_SCALAR_EVENT => {
                let scalar = &event.data.scalar;
                Event::Scalar {
                    anchor: copy_text(scalar.anchor),
                    tag: copy_text(scalar.tag),
                    text: String::from_utf8_lossy(std::slice::from_raw_parts(scalar.value, scalar.length as usize)).into_owned(),
                    is_plain: scalar.style == unsafe_yaml::YAML_PLAIN_SCALAR_STYLE,
                }
            }
            unsafe_yaml::YAML_SEQUENCE_START_EVENT => Event::ListStart { anchor: copy_text(event.data.sequence_start.anchor) },
            unsafe_yaml::YAML_MAPPING_START_EVENT => Event::MapStart { anchor: copy_text(event.data.mapping_start.anchor) },
            unsafe_yaml::YAML_SEQUENCE_END_EVENT | unsafe_yaml::YAML_MAPPING_END_EVENT => Event::End,
            unsafe_yaml::YAML_STREAM_START_EVENT
            | unsafe_yaml::YAML_DOCUMENT_START_EVENT
            | unsafe_yaml::YAML_DOCUMENT_END_EVENT => Event::Boundary,
            _ => Event::EndOfText,
        }
    }
}

/// The style that a scalar should have. The emitter quotes it where the syntax needs that.
#[derive(Clone, Copy)]
pub enum Style {
    Plain,
    Quoted,
    Block,
}

#[derive(Clone, Copy)]
pub enum Output<'a> {
    TextStart,
    DocumentStart,
    DocumentEnd,
    Scalar(&'a str, Style),
    ListStart,
    ListEnd,
    MapStart,
    MapEnd,
}

pub struct Emitter<'a> {
    state: *mut unsafe_yaml::yaml_emitter_t,
    written: PhantomData<&'a mut Vec<u8>>,
}

impl<'a> Emitter<'a> {
    /// Appends to `written`, at the latest when a document ends.
    pub fn new(written: &'a mut Vec<u8>) -> Self {
        let state = Box::into_raw(Box::new(MaybeUninit::<unsafe_yaml::yaml_emitter_t>::uninit())).cast();
        // SAFETY: `state` has room for an emitter, which borrows `written` as long as it lives.
        unsafe {
            assert!(unsafe_yaml::yaml_emitter_initialize(state).ok);
            unsafe_yaml::yaml_emitter_set_unicode(state, true);
            unsafe_yaml::yaml_emitter_set_width(state, -1);
            unsafe_yaml::yaml_emitter_set_output(state, append, ptr::from_mut(written).cast());
        }
        Self { state, written: PhantomData }
    }

    /// `None` if the output is out of order, or a scalar is longer than 2 GiB.
    pub fn emit(&mut self, output: Output<'_>) -> Option<()> {
        let mut raw = MaybeUninit::<unsafe_yaml::yaml_event_t>::uninit();
        let event = raw.as_mut_ptr();
        let none = ptr::null();
        // SAFETY: Each function fills the event, with a copy of the text. The emitter is initialized, and frees the event.
        unsafe {
            let filled = match output {
                Output::TextStart => unsafe_yaml::yaml_stream_start_event_initialize(event, unsafe_yaml::YAML_UTF8_ENCODING),
                Output::DocumentStart => unsafe_yaml::yaml_document_start_event_initialize(
                    event,
                    ptr::null_mut(),
                    ptr::null_mut(),
                    ptr::null_mut(),
                    true,
                ),
                Output::DocumentEnd => unsafe_yaml::yaml_document_end_event_initialize(event, true),
                Output::Scalar(text, style) => {
                    let length = c_int::try_from(text.len()).ok()?;
                    let style = match style {
                        Style::Plain => unsafe_yaml::YAML_PLAIN_SCALAR_STYLE,
                        Style::Quoted => unsafe_yaml::YAML_DOUBLE_QUOTED_SCALAR_STYLE,
                        Style::Block => unsafe_yaml::YAML_LITERAL_SCALAR_STYLE,
                    };
                    unsafe_yaml::yaml_scalar_event_initialize(event, none, none, text.as_ptr(), length, true, true, style)
                }
                Output::ListStart => unsafe_yaml::yaml_sequence_start_event_initialize(
                    event,
                    none,
                    none,
                    true,
                    unsafe_yaml::YAML_BLOCK_SEQUENCE_STYLE,
                ),
                Output::ListEnd => unsafe_yaml::yaml_sequence_end_event_initialize(event),
                Output::MapStart => unsafe_yaml::yaml_mapping_start_event_initialize(
                    event,
                    none,
                    none,
                    true,
                    unsafe_yaml::YAML_BLOCK_MAPPING_STYLE,
                ),
                Output::MapEnd => unsafe_yaml::yaml_mapping_end_event_initialize(event),
            };
            (filled.ok && unsafe_yaml::yaml_emitter_emit(self.state, event).ok).then_some(())
        }
    }
}

impl Drop for Emitter<'_> {
    fn drop(&mut self) {
        // SAFETY: `new` boxed and initialized it.
        unsafe {
            unsafe_yaml::yaml_emitter_delete(self.state);
            drop(Box::from_raw(self.state.cast::<MaybeUninit<unsafe_yaml::yaml_emitter_t>>()));
        }
    }
}

/// # Safety
/// `written` is the vector of [`Emitter::new`], and `bytes` has `length` bytes.
unsafe fn append(written: *mut c_void, bytes: *mut u8, length: u64) -> c_int {
    // SAFETY: See above.
    unsafe { (*written.cast::<Vec<u8>>()).extend_from_slice(std::slice::from_raw_parts(bytes, length as usize)) };
    1
}
