//! Bar charts and line charts as small SVG files.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};

/// The background is transparent, so each colour has a contrast of over 3:1 to both white and black.
const TEXT_COLOUR: &str = "#767e88";
const SERIES_COLOURS: [&str; 4] = ["#2f81f7", "#c9730a", "#2a9d6f", "#a371f7"];

// In pixels.
const WIDTH: usize = 740;
const HEAD_HEIGHT: usize = 58;
const LABEL_WIDTH: usize = 240;
const LEGEND_ENTRY_WIDTH: usize = 125;
const BAR_LENGTH_MAX: f64 = 430.0;
const BAR_HEIGHT: usize = 12;
const LINE_HEIGHT: usize = 14;
const GROUP_GAP: usize = 10;
const PLOT_LEFT: usize = 70;
const PLOT_WIDTH: usize = 640;
const PLOT_HEIGHT: usize = 240;

/// Groups of horizontal bars. Each group has a scale of its own, so its longest bar fills the width.
pub(crate) struct BarChart {
    pub(crate) title: String,
    /// What the bars of a group stand for, from the top down.
    pub(crate) series: Vec<String>,
    /// Each group's label, and its value for each series.
    pub(crate) groups: Vec<(String, Vec<f64>)>,
}

/// Lines over a linear x axis that begins at zero, and a logarithmic y axis.
pub(crate) struct LineChart {
    pub(crate) title: String,
    pub(crate) x_label: String,
    pub(crate) series: Vec<String>,
    /// Each x, with its positive value for each series.
    pub(crate) points: Vec<(f64, Vec<f64>)>,
}

impl BarChart {
    pub(crate) fn write(&self, file: &Path) -> Result<()> {
        let group_height = self.series.len() * LINE_HEIGHT + GROUP_GAP;
        let foot = HEAD_HEIGHT + self.groups.len() * group_height;
        let left = LABEL_WIDTH as f64;
        let mut lines =
            head(&self.title, &self.series, LABEL_WIDTH, foot + LINE_HEIGHT + GROUP_GAP)?;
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
        save(&lines, file)
    }
}

impl LineChart {
    pub(crate) fn write(&self, file: &Path) -> Result<()> {
        let (foot, right) = (HEAD_HEIGHT + PLOT_HEIGHT, PLOT_LEFT + PLOT_WIDTH);
        let mut lines = head(&self.title, &self.series, PLOT_LEFT, foot + 3 * LINE_HEIGHT)?;
        let exponents = || self.points.iter().flat_map(|(_, values)| values).map(|y| y.log10());
        ensure!(exponents().all(f64::is_finite), "the chart has a value that is not positive");
        let low = exponents().fold(0.0, f64::min).floor();
        let high = exponents().fold(1.0, f64::max).ceil();
        let x_max = self.points.iter().map(|(x, _)| *x).fold(f64::MIN_POSITIVE, f64::max);
        let x_of = |x: f64| PLOT_LEFT as f64 + x / x_max * PLOT_WIDTH as f64;
        let y_of = |exponent| foot as f64 - (exponent - low) / (high - low) * PLOT_HEIGHT as f64;
        for exponent in (0..).map(|step| low + f64::from(step)).take_while(|at| *at <= high) {
            let (y, x, value) = (y_of(exponent), PLOT_LEFT - 8, 10_f64.powf(exponent));
            lines.push(format!(
                r#"<path d="M{PLOT_LEFT} {y:.1}H{right}" stroke="{TEXT_COLOUR}" stroke-opacity="0.4"/><text x="{x}" y="{y:.1}" dy="4" text-anchor="end">{value}</text>"#
            ));
        }
        let centred = |x: f64, y: usize, text: &str| {
            format!(r#"<text x="{x:.1}" y="{y}" text-anchor="middle">{}</text>"#, escaped(text))
        };
        let ticks = self.points.iter().map(|(x, _)| (x_of(*x), x.to_string()));
        lines.extend(ticks.map(|(x, text)| centred(x, foot + LINE_HEIGHT + 2, &text)));
        lines.push(centred(x_of(x_max / 2.0), foot + 2 * LINE_HEIGHT + 8, &self.x_label));
        for (at, colour) in SERIES_COLOURS.iter().take(self.series.len()).enumerate() {
            let point = |(x, values): &(f64, Vec<f64>)| {
                format!("{:.1},{:.1}", x_of(*x), y_of(values[at].log10()))
            };
            let points = Vec::from_iter(self.points.iter().map(point)).join(" ");
            lines.push(format!(
                r#"<polyline points="{points}" fill="none" stroke="{colour}" stroke-width="2"/>"#
            ));
        }
        save(&lines, file)
    }
}

/// Returns the first lines of a chart, with its title and its legend at `left`.
fn head(title: &str, series: &[String], left: usize, height: usize) -> Result<Vec<String>> {
    ensure!(series.len() <= SERIES_COLOURS.len(), "the chart has too many series");
    let title = escaped(title);
    let mut lines = vec![
        format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" role="img" font-family="sans-serif" font-size="12" fill="{TEXT_COLOUR}">"#
        ),
        format!("<title>{title}</title>"),
        format!(r#"<text x="{left}" y="20" font-size="15" font-weight="bold">{title}</text>"#),
    ];
    for (at, (name, colour)) in series.iter().zip(SERIES_COLOURS).enumerate() {
        let x = (left + at * LEGEND_ENTRY_WIDTH) as f64;
        lines.push(bar(x, 32, BAR_HEIGHT as f64, colour, name));
    }
    Ok(lines)
}

fn save(lines: &[String], file: &Path) -> Result<()> {
    std::fs::write(file, lines.join("\n") + "\n</svg>\n")
        .with_context(|| format!("cannot write {}", file.display()))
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
