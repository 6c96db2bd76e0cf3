//! Every kind of difference: its name in Confluent's registry, its verdict and our sentence.

/// One kind of difference.
#[derive(Clone, Copy)]
pub(super) struct Rule {
    pub(super) name: &'static str,
    pub(super) compatible: bool,
    pub(super) sentence: &'static str,
}

/// The registry's setting `compatibilityPolicy`.
#[derive(Clone, Copy)]
pub(super) enum Policy {
    Strict,
    /// Assumes that writers send only the properties that they declare, and that readers ignore the others.
    Lenient,
}

impl Policy {
    /// The rule with this policy's verdict.
    pub(super) fn apply(self, rule: Rule) -> Rule {
        let is_waived =
            matches!(self, Self::Lenient) && LENIENT.iter().any(|it| it.name == rule.name);
        Rule { compatible: rule.compatible || is_waived, ..rule }
    }
}

/// The differences that only the strict policy rejects.
const LENIENT: [Rule; 7] = [
    OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL,
    REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL,
    PROPERTY.removed_from_closed,
    PROPERTY.added_not_covered,
    PROPERTY.removed_not_covered,
    ADDITIONAL_PROPERTIES.removed,
    ADDITIONAL_PROPERTIES.narrowed,
];

const OK: bool = true;
const BREAKS: bool = false;

macro_rules! rule {
    ($verdict:expr, [$($name:expr),+], $($sentence:expr),+) => {
        Rule { name: concat!($($name),+), compatible: $verdict, sentence: concat!($($sentence),+) }
    };
}

macro_rules! rules {
    ($($verdict:ident $name:ident $sentence:literal)+) => {
        $(pub(super) const $name: Rule = rule!($verdict, [stringify!($name)], $sentence);)+
    };
}

rules! {
    OK ID_CHANGED "the reader has another id than the writer"
    OK TITLE_CHANGED "the reader has another title than the writer"
    OK DESCRIPTION_CHANGED "the reader has another description than the writer"
    OK DEFAULT_CHANGED "the reader has another default than the writer"
    BREAKS SCHEMA_ADDED "the reader has a schema for the items, and the writer has none"
    OK SCHEMA_REMOVED "the writer has a schema for the items, and the reader has none"
    BREAKS TYPE_CHANGED "the reader has another type than the writer"
    OK TYPE_EXTENDED "the reader takes any number, and the writer writes integers"
    BREAKS TYPE_NARROWED "the reader takes only integers, and the writer writes any number"

    BREAKS PATTERN_ADDED "the reader has a pattern, and the writer has none"
    OK PATTERN_REMOVED "the writer has a pattern, and the reader has none"
    BREAKS PATTERN_CHANGED "the reader has another pattern than the writer"
    BREAKS MULTIPLE_OF_ADDED "the reader has multipleOf, and the writer does not"
    OK MULTIPLE_OF_REMOVED "the writer has multipleOf, and the reader does not"
    BREAKS MULTIPLE_OF_EXPANDED "the reader's multipleOf is a multiple of the writer's"
    OK MULTIPLE_OF_REDUCED "the reader's multipleOf divides the writer's"
    BREAKS MULTIPLE_OF_CHANGED "the reader's multipleOf does not divide the writer's"
    OK ENUM_ARRAY_EXTENDED "the reader allows more values than the writer"
    BREAKS ENUM_ARRAY_NARROWED "the reader allows only some of the writer's values"
    BREAKS ENUM_ARRAY_CHANGED "the reader allows other values than the writer"

    BREAKS REQUIRED_ATTRIBUTE_ADDED
        "the reader requires the property without a default, and the writer may omit it"
    OK REQUIRED_ATTRIBUTE_WITH_DEFAULT_ADDED
        "the reader requires the property with a default, and the writer may omit it"
    OK REQUIRED_ATTRIBUTE_REMOVED "the writer requires the property, and the reader does not"
    BREAKS REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL
        "the reader adds a required property, and the writer may omit it or write any value"
    BREAKS REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL
        "the reader adds the property, and the writer's open content model allows any value for it"
    BREAKS OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL
        "the reader adds the property, and the writer's open content model allows any value for it"
    BREAKS REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL
        "the reader adds a required property without a default, and the writer does not have it"
    OK REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_UNOPEN_CONTENT_MODEL
        "the reader adds a required property with a default, and the writer does not have it"
    OK OPTIONAL_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL
        "the reader adds an optional property that the writer does not have"
    BREAKS DEPENDENCY_ARRAY_ADDED
        "the reader needs other properties with it, and the writer does not"
    OK DEPENDENCY_ARRAY_REMOVED "the writer needs other properties with it, and the reader does not"
    BREAKS DEPENDENCY_ARRAY_EXTENDED "the reader needs more properties with it than the writer"
    OK DEPENDENCY_ARRAY_NARROWED "the reader needs fewer properties with it than the writer"
    BREAKS DEPENDENCY_ARRAY_CHANGED "the reader needs other properties with it than the writer"
    BREAKS DEPENDENCY_SCHEMA_ADDED "the reader has a dependent schema, and the writer has none"
    OK DEPENDENCY_SCHEMA_REMOVED "the writer has a dependent schema, and the reader has none"

    BREAKS UNIQUE_ITEMS_ADDED "the reader needs unique items, and the writer does not"
    OK UNIQUE_ITEMS_REMOVED "the writer needs unique items, and the reader does not"
    BREAKS ITEM_ADDED_TO_OPEN_CONTENT_MODEL
        "the reader adds the item, and the writer's open content model allows any value for it"
    OK ITEM_ADDED_TO_CLOSED_CONTENT_MODEL "the reader adds an item that the writer never writes"

    OK COMBINED_TYPE_EXTENDED "the reader combines its branches more widely than the writer"
    BREAKS COMBINED_TYPE_CHANGED "the reader combines its branches in another way than the writer"
    BREAKS COMBINED_TYPE_SUBSCHEMAS_CHANGED
        "the reader's branches do not each read a different branch of the writer"
    BREAKS PRODUCT_TYPE_EXTENDED "the reader has more conditions than the writer"
    OK PRODUCT_TYPE_NARROWED "the reader has fewer conditions than the writer"
    OK SUM_TYPE_EXTENDED "the reader has more alternatives than the writer"
    BREAKS SUM_TYPE_NARROWED "the reader has fewer alternatives than the writer"
    BREAKS NOT_TYPE_EXTENDED "the reader excludes values that the writer does not exclude"
    OK NOT_TYPE_NARROWED "the reader excludes only values that the writer excludes"

    // Confluent's registry does not have these two.
    BREAKS PATTERN_UNSUPPORTED
        "a pattern in patternProperties does not compile, so the reader may not match the writer"
    BREAKS COMPARISON_TOO_LARGE "the reader and the writer have too many combinations to compare"
}

/// The rules for a keyword whose value is a bound.
pub(super) struct Bound {
    pub(super) keyword: &'static str,
    pub(super) added: Rule,
    pub(super) removed: Rule,
    pub(super) increased: Rule,
    pub(super) decreased: Rule,
}

macro_rules! bounds {
    ($($keyword:literal $name:literal $increase:ident)+) => {
        &[$(Bound {
            keyword: $keyword,
            added: rule!(BREAKS, [$name, "_ADDED"],
                "the reader has ", $keyword, ", and the writer does not"),
            removed: rule!(OK, [$name, "_REMOVED"],
                "the writer has ", $keyword, ", and the reader does not"),
            increased: rule!($increase, [$name, "_INCREASED"],
                "the reader's ", $keyword, " is above the writer's"),
            decreased: rule!(!$increase, [$name, "_DECREASED"],
                "the reader's ", $keyword, " is below the writer's"),
        }),+]
    };
}

/// Each bound, with the verdict on an increase.
pub(super) const BOUNDS: &[Bound] = bounds! {
    "maxLength" "MAX_LENGTH" OK
    "minLength" "MIN_LENGTH" BREAKS
    "maximum" "MAXIMUM" OK
    "minimum" "MINIMUM" BREAKS
    "exclusiveMaximum" "EXCLUSIVE_MAXIMUM" OK
    "exclusiveMinimum" "EXCLUSIVE_MINIMUM" BREAKS
    "maxProperties" "MAX_PROPERTIES" OK
    "minProperties" "MIN_PROPERTIES" BREAKS
    "maxItems" "MAX_ITEMS" OK
    "minItems" "MIN_ITEMS" BREAKS
    "maxContains" "MAX_CONTAINS" OK
    "minContains" "MIN_CONTAINS" BREAKS
};

/// The rules for a keyword that sets the content model.
pub(super) struct RestRules {
    pub(super) keyword: &'static str,
    pub(super) added: Rule,
    pub(super) removed: Rule,
    pub(super) extended: Rule,
    pub(super) narrowed: Rule,
}

macro_rules! rests {
    ($($name:ident $keyword:literal)+) => {
        $(pub(super) const $name: RestRules = RestRules {
            keyword: $keyword,
            added: rule!(OK, [stringify!($name), "_ADDED"],
                "the writer forbids ", $keyword, ", and the reader does not"),
            removed: rule!(BREAKS, [stringify!($name), "_REMOVED"],
                "the reader forbids ", $keyword, ", and the writer does not"),
            extended: rule!(OK, [stringify!($name), "_EXTENDED"],
                "the writer limits ", $keyword, ", and the reader does not"),
            narrowed: rule!(BREAKS, [stringify!($name), "_NARROWED"],
                "the reader limits ", $keyword, ", and the writer does not"),
        };)+
    };
}

rests! {
    ADDITIONAL_PROPERTIES "additionalProperties"
    UNEVALUATED_PROPERTIES "unevaluatedProperties"
    ADDITIONAL_ITEMS "additionalItems"
    UNEVALUATED_ITEMS "unevaluatedItems"
}

/// The rules for a property or a tuple's item that only one side lists.
pub(super) struct MemberRules {
    pub(super) removed_from_open: Rule,
    pub(super) removed_from_closed: Rule,
    pub(super) false_removed_from_closed: Rule,
    pub(super) removed_covered: Rule,
    pub(super) removed_not_covered: Rule,
    pub(super) empty_added_to_open: Rule,
    pub(super) added_covered: Rule,
    pub(super) added_not_covered: Rule,
}

macro_rules! members {
    ($($name:ident $noun:literal)+) => {
        $(pub(super) const $name: MemberRules = MemberRules {
            removed_from_open: rule!(OK, [stringify!($name), "_REMOVED_FROM_OPEN_CONTENT_MODEL"],
                "the reader lacks the writer's ", $noun, " and allows any value for it"),
            removed_from_closed: rule!(BREAKS,
                [stringify!($name), "_REMOVED_FROM_CLOSED_CONTENT_MODEL"],
                "the reader lacks the writer's ", $noun,
                ", and its closed content model forbids it"),
            false_removed_from_closed: rule!(OK,
                [stringify!($name), "_WITH_FALSE_REMOVED_FROM_CLOSED_CONTENT_MODEL"],
                "the reader lacks the ", $noun, ", and the writer never writes it"),
            removed_covered: rule!(OK,
                [stringify!($name), "_REMOVED_IS_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"],
                "the reader lacks the writer's ", $noun, ", and its schema for the rest reads it"),
            removed_not_covered: rule!(BREAKS,
                [stringify!($name), "_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"],
                "the reader lacks the writer's ", $noun,
                ", and its schema for the rest does not read it"),
            empty_added_to_open: rule!(OK,
                [stringify!($name), "_WITH_EMPTY_SCHEMA_ADDED_TO_OPEN_CONTENT_MODEL"],
                "the reader adds the ", $noun, " and takes any value of the writer for it"),
            added_covered: rule!(OK,
                [stringify!($name), "_ADDED_IS_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"],
                "the reader adds the ", $noun, ", which reads the writer's schema for the rest"),
            added_not_covered: rule!(BREAKS,
                [stringify!($name), "_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL"],
                "the reader adds the ", $noun,
                ", which does not read the writer's schema for the rest"),
        };)+
    };
}

members! {
    PROPERTY "property"
    ITEM "item"
}
