//! Builds trees from the parser's events. Limits are checked as the text is read, and count what aliases stand for.

use std::collections::HashMap;

use super::{
    error::{Error, Problem},
    libyaml::{Event, Parser},
    node::{Content, Entry, Node},
    scalar::Scalar,
};

/// What each value counts against [`Limits::alias_bytes`], beside its text.
const NODE_BYTES: usize = 8;

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// How deep lists and maps may be nested.
    pub depth: usize,
    /// How many lists and maps the text may have.
    pub collections: usize,
    /// How much all aliases and merges together may add.
    pub alias_bytes: usize,
}

/// The size of a node if its aliases were written out.
#[derive(Clone, Copy, Default)]
struct Extent {
    bytes: usize,
    collections: usize,
    depth: usize,
}

impl Extent {
    const EMPTY_COLLECTION: Self = Self { bytes: NODE_BYTES, collections: 1, depth: 1 };

    fn include(&mut self, child: Self) {
        self.bytes += child.bytes;
        self.collections += child.collections;
        self.depth = self.depth.max(child.depth + 1);
    }
}

/// The documents of one text.
pub struct Documents<'a> {
    parser: Parser<'a>,
    limits: Limits,
    /// `None` while the anchor's own list or map is being read.
    anchors: HashMap<String, Option<(Node, Extent)>>,
    collections: usize,
    alias_bytes: usize,
}

impl<'a> Documents<'a> {
    pub fn new(text: &'a str, limits: Limits) -> Self {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        Self { parser: Parser::new(text), limits, anchors: HashMap::new(), collections: 0, alias_bytes: 0 }
    }

    /// # Errors
    /// When the syntax is wrong, or the document is past a limit.
    pub fn read_next(&mut self) -> Result<Option<Node>, Error> {
        self.anchors.clear();
        let document = self.read_node(0)?;
        if document.is_some() {
            self.parser.read_event()?;
        }
        Ok(document.map(|(node, _)| node))
    }

    /// `None` at the end of a list, a map or the text.
    fn read_node(&mut self, depth: usize) -> Result<Option<(Node, Extent)>, Error> {
        let (event, line) = loop {
            match self.parser.read_event()? {
                (Event::Boundary, _) => {}
                other => break other,
            }
        };
        let (anchor, (content, extent)) = match event {
            Event::Boundary | Event::End | Event::EndOfText => return Ok(None),
            Event::Alias(name) => (None, self.follow_alias(&name, depth, line)?),
            Event::Scalar { anchor, tag, text, is_plain } => {
                let scalar = match tag {
                    Some(tag) => Scalar::tagged(&text, &tag).map_err(|error| Error::invalid(line, error.to_string()))?,
                    None if is_plain => Scalar::plain(&text),
                    None => Scalar::quoted(&text),
                };
                (anchor, (Content::Scalar(scalar), Extent { bytes: NODE_BYTES + text.len(), ..Extent::default() }))
            }
            Event::ListStart { anchor } => {
                self.open(anchor.as_deref(), depth, line)?;
                (anchor, self.read_list(depth + 1)?)
            }
            Event::MapStart { anchor } => {
                self.open(anchor.as_deref(), depth, line)?;
                (anchor, self.read_map(depth + 1)?)
            }
        };
        let node = Node { line, content };
        if let Some(anchor) = anchor {
            self.anchors.insert(anchor, Some((node.clone(), extent)));
        }
        Ok(Some((node, extent)))
    }

    fn open(&mut self, anchor: Option<&str>, depth: usize, line: u32) -> Result<(), Error> {
        if let Some(anchor) = anchor {
            self.anchors.insert(anchor.to_owned(), None);
        }
        self.count(Extent::EMPTY_COLLECTION, depth, line)
    }

    fn follow_alias(&mut self, name: &str, depth: usize, line: u32) -> Result<(Content, Extent), Error> {
        let (node, extent) = match self.anchors.get(name) {
            Some(Some(anchored)) => anchored.clone(),
            Some(None) => return Err(Error::invalid(line, format!("anchor '{name:.64}' value contains itself"))),
            None => return Err(Error::invalid(line, format!("unknown anchor '{name:.64}' referenced"))),
        };
        self.count_copy(extent.bytes, line)?;
        self.count(extent, depth, line)?;
        Ok((node.content, extent))
    }

    fn read_list(&mut self, depth: usize) -> Result<(Content, Extent), Error> {
        let mut items = Vec::new();
        let mut extent = Extent::EMPTY_COLLECTION;
        while let Some((item, item_extent)) = self.read_node(depth)? {
            items.push(item);
            extent.include(item_extent);
        }
        Ok((Content::List(items.into()), extent))
    }

    fn read_map(&mut self, depth: usize) -> Result<(Content, Extent), Error> {
        let mut entries = Vec::new();
        let mut extent = Extent::EMPTY_COLLECTION;
        while let Some((Node { line, content }, key_extent)) = self.read_node(depth)? {
            let Content::Scalar(key) = content else { return Err(Error::invalid(line, "invalid map key: a list or a map")) };
            let (value, value_extent) = self.read_node(depth)?.ok_or_else(|| Error::invalid(line, "a key has no value"))?;
            extent.include(key_extent);
            extent.include(value_extent);
            if !key.is_merge_key() {
                entries.push(Entry { key, line, value, is_merged: false });
                continue;
            }
            // Of a list of maps, the first one wins.
            let sources = match &value.content {
                Content::List(sources) => sources,
                _ => std::slice::from_ref(&value),
            };
            for source in sources.iter().rev() {
                let Content::Map(merged) = &source.content else {
                    return Err(Error::invalid(line, "map merge requires map or sequence of maps as the value"));
                };
                self.count_copy(merged.len() * NODE_BYTES, line)?;
                entries.extend(merged.iter().map(|entry| Entry { is_merged: true, ..entry.clone() }));
            }
        }
        Ok((Content::Map(entries.into()), extent))
    }

    fn count(&mut self, extent: Extent, depth: usize, line: u32) -> Result<(), Error> {
        if depth + extent.depth > self.limits.depth {
            return Err(Error::invalid(line, "exceeded max depth"));
        }
        self.collections += extent.collections;
        if self.collections > self.limits.collections {
            return Err(Error { line: Some(line), path: String::new(), problem: Problem::TooManyCollections });
        }
        Ok(())
    }

    fn count_copy(&mut self, bytes: usize, line: u32) -> Result<(), Error> {
        self.alias_bytes += bytes;
        if self.alias_bytes > self.limits.alias_bytes {
            let limit = self.limits.alias_bytes;
            return Err(Error::invalid(line, format!("document contains excessive aliasing: aliases may add {limit} bytes")));
        }
        Ok(())
    }
}
