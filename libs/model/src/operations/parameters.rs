//! The words that requests on items choose from.

/// A member of a request that must be one of certain words.
pub(crate) trait Parameter: Sized {
    /// The words as the service's errors list them.
    const WORDS: &'static str;

    /// Another list, which errors in the current wording show when nothing else is wrong with the request.
    const WORDS_ALONE: Option<&'static str>;

    /// Finds the value by its word in the API.
    fn from_name(name: &str) -> Option<Self>;
}

macro_rules! parameters {
    ($($(#[$doc:meta])* $name:ident [$order:literal $(alone $alone:literal)?] default $default:ident {
        $($(#[$variant_doc:meta])* $variant:ident = $text:literal,)+
    })+) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $name {
            $($(#[$variant_doc])* $variant,)+
        }

        impl $name {
            /// The word in the API.
            pub fn as_str(self) -> &'static str {
                match self {
                    $($name::$variant => $text,)+
                }
            }

            /// Finds the value by its word in the API.
            pub fn from_name(name: &str) -> Option<$name> {
                match name {
                    $($text => Some($name::$variant),)+
                    _ => None,
                }
            }
        }

        impl Parameter for $name {
            const WORDS: &'static str = $order;
            const WORDS_ALONE: Option<&'static str> = [$(Some($alone),)? None][0];

            fn from_name(name: &str) -> Option<$name> {
                $name::from_name(name)
            }
        }

        impl Default for $name {
            fn default() -> $name {
                $name::$default
            }
        }
    )+};
}

parameters! {
    /// The attributes that the answer to a write returns.
    ReturnValues ["[ALL_NEW, UPDATED_OLD, ALL_OLD, NONE, UPDATED_NEW]"
        // The service has this typing error.
        alone "[ALL_OLD, UPDATED_OLD, ALL_NEW, UPDATE_NEW, NONE]"] default None {
        /// No attributes.
        None = "NONE",
        /// The whole item before the write.
        AllOld = "ALL_OLD",
        /// The values at the updated paths before the write.
        UpdatedOld = "UPDATED_OLD",
        /// The whole item after the write.
        AllNew = "ALL_NEW",
        /// The values at the updated paths after the write.
        UpdatedNew = "UPDATED_NEW",
    }
    /// Whether the answer reports the capacity that the request consumed.
    ReturnConsumedCapacity ["[INDEXES, TOTAL, NONE]"] default None {
        /// No report.
        None = "NONE",
        /// One number for each table.
        Total = "TOTAL",
        /// One number for each table and one for each index.
        Indexes = "INDEXES",
    }
    /// Whether the answer to a write reports the size of the item collection.
    ReturnItemCollectionMetrics ["[SIZE, NONE]"] default None {
        /// No report.
        None = "NONE",
        /// A report for tables that have local secondary indexes.
        Size = "SIZE",
    }
    /// Whether the error of a failed condition carries the stored item.
    ReturnValuesOnConditionCheckFailure ["[ALL_OLD, NONE]"] default None {
        /// The error does not carry the item.
        None = "NONE",
        /// The whole stored item.
        AllOld = "ALL_OLD",
    }
    /// How the conditions of `Expected`, `QueryFilter` or `ScanFilter` are joined.
    ConditionalOperator ["[OR, AND]" alone "[ALL, OR]"] default And {
        /// All conditions must hold.
        And = "AND",
        /// One condition must hold.
        Or = "OR",
    }
    /// The operator of a legacy condition.
    ComparisonOperator ["[IN, NULL, BETWEEN, LT, NOT_CONTAINS, EQ, GT, NOT_NULL, NE, LE, BEGINS_WITH, GE, CONTAINS]"] default Eq {
        /// The attribute equals the value, of any type.
        Eq = "EQ",
        /// The attribute is absent or differs from the value, of any type.
        Ne = "NE",
        /// The attribute equals one of several scalars.
        In = "IN",
        /// The attribute is at most the value.
        Le = "LE",
        /// The attribute is below the value.
        Lt = "LT",
        /// The attribute is at least the value.
        Ge = "GE",
        /// The attribute is above the value.
        Gt = "GT",
        /// The attribute is between two bounds or equals one of them.
        Between = "BETWEEN",
        /// The attribute is present, with any value.
        NotNull = "NOT_NULL",
        /// The attribute is absent. This has nothing to do with the NULL type.
        Null = "NULL",
        /// The attribute has the substring or the member.
        Contains = "CONTAINS",
        /// The attribute is present and lacks the substring or the member.
        NotContains = "NOT_CONTAINS",
        /// The attribute begins with the value.
        BeginsWith = "BEGINS_WITH",
    }
    /// The change that an entry of `AttributeUpdates` makes.
    AttributeAction ["[ADD, PUT, DELETE]"] default Put {
        /// Sets the attribute.
        Put = "PUT",
        /// Adds a number, the members of a set, or elements at the end of a list.
        Add = "ADD",
        /// Removes the attribute, or members from a set.
        Delete = "DELETE",
    }
    /// The part of the items that Query and Scan answer.
    Select ["[SPECIFIC_ATTRIBUTES, COUNT, ALL_ATTRIBUTES, ALL_PROJECTED_ATTRIBUTES]"] default AllAttributes {
        /// Whole items.
        AllAttributes = "ALL_ATTRIBUTES",
        /// The attributes that the index holds.
        AllProjectedAttributes = "ALL_PROJECTED_ATTRIBUTES",
        /// The attributes that the projection names.
        SpecificAttributes = "SPECIFIC_ATTRIBUTES",
        /// Only the number of items.
        Count = "COUNT",
    }
}
