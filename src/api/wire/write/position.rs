//! The `position` of a write.

use crate::error::Result;
use crate::types::position::{Position, PositionChange};
use crate::wire::json::fields::{object, required};

object! {
    /// A move within an outside source. It commits with the write, which is refused unless the namespace is at `from`.
    pub(crate) struct PositionMove {
        /// The name of the source.
        source: Option<String>,
        /// The current position; `{}` for none.
        from: Option<PositionFields>,
        /// The new position; `{}` removes it.
        to: Option<PositionFields>,
    }
}

object! {
    #[schemars(inline)]
    struct PositionFields {
        /// The number up to which the source is applied.
        offset: Option<u64>,
        /// Anything else that the writer needs to go on, up to 16 KiB.
        cursor: Option<String>,
    }
}

impl PositionMove {
    /// Errors: `Malformed` for a missing field.
    pub(super) fn into_change(self) -> Result<PositionChange> {
        let position = |fields: PositionFields| Position {
            offset: fields.offset,
            cursor: fields.cursor,
        };
        Ok(PositionChange {
            source: required(self.source, "position", "source")?,
            from: position(required(self.from, "position", "from")?),
            to: position(required(self.to, "position", "to")?),
        })
    }
}
