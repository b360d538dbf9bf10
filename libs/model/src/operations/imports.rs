//! ImportTable, DescribeImport, ListImports.

mod describe_import;
mod description;
mod import_table;
mod list_imports;

pub use describe_import::{DescribeImportRequest, DescribeImportResponse};
pub use description::{
    IMPORT_FAILED_ITEMS, IMPORT_FAILED_TABLE, ImportStatus, ImportTableDescription,
    TableCreationParameters,
};
pub use import_table::{
    CsvOptions, ImportTableRequest, ImportTableResponse, InputFormat, InputFormatOptions,
};
pub use list_imports::{ImportSummary, ListImportsRequest, ListImportsResponse};
