//! ExportTableToPointInTime, DescribeExport, ListExports.

mod describe_export;
mod description;
mod export_table_to_point_in_time;
mod filter;
mod list_exports;

pub use describe_export::{DescribeExportRequest, DescribeExportResponse};
pub use description::{ExportDescription, ExportStatus};
pub use export_table_to_point_in_time::{
    ExportFormat, ExportPeriod, ExportTableToPointInTimeRequest, ExportTableToPointInTimeResponse,
    ExportType, ExportViewType, IncrementalExportSpecification,
};
pub use filter::{ExportFilter, FilterSpecification};
pub use list_exports::{ExportSummary, ListExportsRequest, ListExportsResponse};
