//! Finds the ends of JSON objects and arrays. The handler's parser judges everything else.

#[derive(Clone, Copy, Default)]
pub(crate) struct Scan {
    depth: usize,
    is_in_text: bool,
    is_escaped: bool,
}

impl Scan {
    /// Reads on, and gives the number of bytes up to the end of the next outermost value.
    pub(crate) fn end_of_value(&mut self, bytes: &[u8]) -> Option<usize> {
        let last = bytes.iter().position(|byte| {
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                // A text that lacks its quote must not swallow the next lines.
                b'\n' if self.is_in_text => return true,
                b'"' => self.is_in_text = !self.is_in_text,
                b'\\' if self.is_in_text => self.is_escaped = true,
                b'{' | b'[' if !self.is_in_text => self.depth += 1,
                b'}' | b']' if !self.is_in_text => {
                    self.depth = self.depth.saturating_sub(1);
                    return self.depth == 0;
                }
                _ => {}
            }
            false
        });
        last.map(|last| last + 1)
    }
}
