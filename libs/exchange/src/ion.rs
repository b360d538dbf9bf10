//! Amazon Ion in its text form, as exports have it and imports take it.

mod extent;
mod node;
mod rows;
mod value;
mod write;

pub(crate) use rows::IonRows;
pub(crate) use write::{write_ion_item, write_ion_number};
