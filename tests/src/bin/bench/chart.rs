//! Bar charts as small SVG files.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};

/// The background is transparent, so each colour has a contrast of over 3:1 to both white and black.
const TEXT_COLOUR: &str = "#767e88";
const SERIES_COLOURS: [&str; 4] = ["#2f81f7", "#c9730a", "#2a9d6f", "#a371f7"];

// In pixels.
const WIDTH: usize = 640;
const HEAD_HEIGHT: usize = 58;
const LABEL_WIDTH: usize = 140;
const LEGEND_ENTRY_WIDTH: usize = 125;
const BAR_LENGTH_MAX: f64 = 430.0;
const BAR_HEIGHT: usize = 12;
const LINE_HEIGHT: usize = 14;
const GROUP_GAP: usize = 10;

/// Groups of horizontal bars. Each group has a scale of its own, so its longest bar fills the width.
pub(crate) struct BarChart {
    pub(crate) title: String,
    /// What the bars of a group stand for, from the top down.
    pub(crate) series: Vec<String>,
    /// Each group's label, and its value for each series.
    pub(crate) groups: Vec<(String, Vec<f64>)>,
}

impl BarChart {
    pub(crate) fn write(&self, file: &Path) -> Result<()> {
        ensure!(self.series.len() <= SERIES_COLOURS.len(), "the chart has too many series");
        std::fs::write(file, self.svg()).with_context(|| format!("cannot write {}", file.display()))
    }

    fn svg(&self) -> String {
        let group_height = self.series.len() * LINE_HEIGHT + GROUP_GAP;
        let foot = HEAD_HEIGHT + self.groups.len() * group_height;
        let (height, title) = (foot + LINE_HEIGHT + GROUP_GAP, escaped(&self.title));
        let left = LABEL_WIDTH as f64;
        let mut lines = vec![
            format!(
                r#"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" role="img" font-family="sans-serif" font-size="12" fill="{TEXT_COLOUR}">"#
            ),
            format!("<title>{title}</title>"),
            format!(r#"<text x="{left}" y="20" font-size="15" font-weight="bold">{title}</text>"#),
        ];
        for (at, (name, colour)) in self.series.iter().zip(SERIES_COLOURS).enumerate() {
            let x = (LABEL_WIDTH + at * LEGEND_ENTRY_WIDTH) as f64;
            lines.push(bar(x, 32, BAR_HEIGHT as f64, colour, name));
        }
        for (at, (label, values)) in self.groups.iter().enumerate() {
            let top = HEAD_HEIGHT + at * group_height;
            let (x, y) = (LABEL_WIDTH - 8, top + values.len() * LINE_HEIGHT / 2 + 3);
            let label = escaped(label);
            lines.push(format!(r#"<text x="{x}" y="{y}" text-anchor="end">{label}</text>"#));
            let longest = values.iter().copied().fold(f64::MIN_POSITIVE, f64::max);
            for (line, (value, colour)) in values.iter().zip(SERIES_COLOURS).enumerate() {
                let (y, length) = (top + line * LINE_HEIGHT, value / longest * BAR_LENGTH_MAX);
                lines.push(bar(left, y, length, colour, &format!("{value:.0}")));
            }
        }
        let y = foot + BAR_HEIGHT;
        lines.push(format!(r#"<text x="{left}" y="{y}">Each row has its own scale.</text>"#));
        lines.join("\n") + "\n</svg>\n"
    }
}

/// Returns a bar with a text behind it.
fn bar(x: f64, y: usize, length: f64, colour: &str, text: &str) -> String {
    let (text_x, text_y, text) = (x + length + 5.0, y + BAR_HEIGHT - 2, escaped(text));
    format!(
        r#"<rect x="{x}" y="{y}" width="{length:.1}" height="{BAR_HEIGHT}" fill="{colour}"/><text x="{text_x:.1}" y="{text_y}">{text}</text>"#
    )
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}
