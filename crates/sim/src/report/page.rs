//! Builds a report as one self-contained HTML file, with charts as SVG.

use std::fmt::Write as _;
use std::ops::Range;

use plotters::coord::Shift;
use plotters::coord::types::RangedCoordf64;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

use crate::base::statistics::to_f64;

/// A data series, drawn as a line or as points.
#[derive(Clone, Debug)]
pub(crate) struct Series {
    pub(crate) name: String,
    pub(crate) points: Vec<(f64, f64)>,
    /// `true` if the line is dashed, to distinguish it from a solid line of the same colour.
    pub(crate) is_dashed: bool,
    /// The index of its colour in [`COLOURS`]. Related lines share a colour.
    pub(crate) colour: usize,
}

/// The contents of a chart.
#[derive(Clone, Debug)]
pub(crate) struct Chart<'a> {
    pub(crate) title: &'a str,
    /// The text below the chart: what it shows, in a sentence or two.
    pub(crate) caption: &'a str,
    pub(crate) x: &'a str,
    pub(crate) y: &'a str,
    pub(crate) x_scale: Scale,
    pub(crate) y_scale: Scale,
    pub(crate) lines: Vec<Series>,
}

impl Series {
    pub(crate) fn new(name: impl Into<String>, points: Vec<(f64, f64)>, colour: usize) -> Self {
        Self { name: name.into(), points, is_dashed: false, colour }
    }
}

/// A timeline of states, with a lane for each node. The first lane is on top.
#[derive(Clone, Debug)]
pub(crate) struct Lanes<'a> {
    pub(crate) title: &'a str,
    pub(crate) caption: &'a str,
    pub(crate) x: &'a str,
    pub(crate) range: Range<f64>,
    pub(crate) lanes: Vec<(String, Vec<Span>)>,
    /// The legend: a label for each paint.
    pub(crate) key: Vec<(&'a str, Paint)>,
}

/// A period that a node spent in one state.
#[derive(Clone, Debug)]
pub(crate) struct Span {
    pub(crate) range: Range<f64>,
    pub(crate) paint: Paint,
}

/// An index into [`COLOURS`], and an opacity by which states differ even in greyscale.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Paint {
    pub(crate) colour: usize,
    pub(crate) strength: f64,
}

/// The scale of an axis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scale {
    /// From the smallest value to the largest.
    Linear,
    /// From zero to the largest value.
    FromZero,
    /// Logarithmic, to base 10. Leaves out values that are not above zero.
    Logarithmic,
}

/// Colours that people with any kind of colour vision can distinguish (Okabe and Ito, 2008).
/// Neighbours in the list also differ in lightness.
const COLOURS: [RGBColor; 7] = [
    RGBColor(0, 0, 0),
    RGBColor(230, 159, 0),
    RGBColor(0, 114, 178),
    RGBColor(86, 180, 233),
    RGBColor(213, 94, 0),
    RGBColor(204, 121, 167),
    RGBColor(0, 158, 115),
];

/// An HTML page under construction.
#[derive(Debug)]
pub(crate) struct Page {
    title: String,
    body: String,
}

impl Page {
    /// Starts a page that names its command, and its commit if compiled with `MINGLE_COMMIT`.
    pub(crate) fn made_by(title: &str, command: &str) -> Self {
        let mut page = Self::new(title);
        let version = env!("CARGO_PKG_VERSION");
        let commit = option_env!("MINGLE_COMMIT").filter(|commit| !commit.is_empty());
        let of = commit.map_or_else(String::new, |commit| format!(" of commit {commit}"));
        page.paragraph(&format!("Simulated by mingle-sim {version}{of} with: {command}"));
        page
    }

    fn new(title: &str) -> Self {
        Self { title: escape(title), body: format!("<h1>{}</h1>\n", escape(title)) }
    }

    /// Adds a paragraph.
    pub(crate) fn paragraph(&mut self, text: &str) {
        let _ = writeln!(self.body, "<p>{}</p>", escape(text));
    }

    /// Adds preformatted text.
    pub(crate) fn preformatted(&mut self, text: &str) {
        let _ = writeln!(self.body, "<pre>{}</pre>", escape(text));
    }

    pub(crate) fn draw(&mut self, chart: &Chart<'_>) {
        let svg = svg(|text| draw(chart, text));
        self.show(
            chart.title,
            &svg,
            &chart.lines.iter().map(Series::key).collect::<String>(),
            chart.caption,
        );
    }

    /// Adds a chart of points, with their names next to them.
    pub(crate) fn draw_named(&mut self, chart: &Chart<'_>) {
        self.show(chart.title, &svg(|text| draw_named(chart, text)), "", chart.caption);
    }

    pub(crate) fn draw_lanes(&mut self, lanes: &Lanes<'_>) {
        let item = |(name, paint): &(&str, Paint)| {
            let RGBColor(red, green, blue) = paint.rgb();
            item(
                name,
                &format!(
                    "height: .9em; background: rgb({red} {green} {blue} / {})",
                    paint.strength
                ),
            )
        };
        let key: String = lanes.key.iter().map(item).collect();
        self.show(lanes.title, &svg(|text| draw_lanes(lanes, text)), &key, lanes.caption);
    }

    fn show(&mut self, title: &str, svg: &str, key: &str, caption: &str) {
        let (title, caption) = (escape(title), escape(caption));
        let _ = writeln!(
            self.body,
            "<figure>\n<h2>{title}</h2>\n{svg}\n<ul>{key}</ul>\n<figcaption>{caption}</figcaption>\n</figure>"
        );
    }

    pub(crate) fn html(self) -> String {
        let Self { title, body } = self;
        format!(
            "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
             <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n\
             <title>{title}</title>\n<style>\n{STYLE}</style>\n<body>\n{body}</body>\n</html>\n"
        )
    }
}

const STYLE: &str = "\
body { max-width: 46rem; margin: 2rem auto; padding: 0 1rem; font: 16px/1.5 system-ui, sans-serif; color: #111; background: #fff }
h1 { font-size: 1.5rem } h2 { font-size: 1.1rem } p { overflow-wrap: anywhere }
pre { overflow-x: auto; padding: .75rem; background: #f4f4f4; font-size: .75rem; line-height: 1.35 }
figure { margin: 2rem 0; break-inside: avoid } svg { width: 100%; height: auto }
figure ul { display: flex; flex-wrap: wrap; gap: .25rem 1.25rem; padding: 0; list-style: none; font-size: .9rem }
figure i { display: inline-block; width: 1.8rem; margin-right: .4rem; vertical-align: middle }
figcaption { color: #444; font-size: .9rem }
@media print { body { margin: 0; max-width: none } pre { white-space: pre-wrap; font-size: 6pt } i { print-color-adjust: exact } }
";

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

impl Series {
    /// Returns the line's entry in the legend, which is below the chart so that it hides no points.
    fn key(&self) -> String {
        let RGBColor(red, green, blue) = COLOURS[self.colour % COLOURS.len()];
        let style = if self.is_dashed { "dashed" } else { "solid" };
        item(&self.name, &format!("border-top: 3px {style} rgb({red}, {green}, {blue})"))
    }
}

fn item(name: &str, style: &str) -> String {
    format!("<li><i style=\"{style}\"></i>{}</li>", escape(name))
}

/// The size of a chart. It is small, so that its text stays readable on the screen of a phone.
const SIZE: (u32, u32) = (640, 400);
const LETTERS: u32 = 17;
/// The colour of the grid.
const GREY: RGBColor = RGBColor(225, 225, 225);

fn svg(draw: impl FnOnce(&mut String) -> Result<(), DrawError>) -> String {
    let mut text = String::new();
    draw(&mut text).expect("writing to a string does not fail");
    text
}

type DrawError = DrawingAreaErrorKind<std::io::Error>;

/// The points of a line.
type Points = Vec<(f64, f64)>;

type Area<'a> = ChartContext<'a, SVGBackend<'a>, Cartesian2d<RangedCoordf64, RangedCoordf64>>;

/// Draws the axes of a chart, and returns the points of its lines in chart coordinates.
///
/// `room` is the margin around all points, as a share of the range that they cover.
fn frame<'a>(
    chart: &Chart<'_>,
    room: f64,
    root: &DrawingArea<SVGBackend<'a>, Shift>,
) -> Result<(Area<'a>, Vec<Points>), DrawError> {
    let lines: Vec<_> = chart.lines.iter().map(|line| placed(chart, line)).collect();
    let around = |range: Range<f64>| {
        let room = room * (range.end - range.start);
        range.start - room..range.end + room
    };
    let x = around(range(chart.x_scale, lines.iter().flatten().map(|(x, _)| *x)));
    let y = around(range(chart.y_scale, lines.iter().flatten().map(|(_, y)| *y)));
    let lines = lines.into_iter().map(|points| thinned(&points, &x, &y)).collect();
    let mut area = ChartBuilder::on(root)
        .margin(8)
        .margin_right(24)
        .x_label_area_size(48)
        .y_label_area_size(68)
        .build_cartesian_2d(x, y)?;
    area.configure_mesh()
        .x_labels(7)
        .y_labels(7)
        .x_desc(chart.x)
        .y_desc(chart.y)
        .label_style(("sans-serif", LETTERS))
        .axis_desc_style(("sans-serif", LETTERS))
        .x_label_formatter(&|x| chart.x_scale.label(*x))
        .y_label_formatter(&|y| chart.y_scale.label(*y))
        .light_line_style(WHITE)
        .bold_line_style(GREY)
        .draw()?;
    Ok((area, lines))
}

fn draw(chart: &Chart<'_>, text: &mut String) -> Result<(), DrawError> {
    let root = SVGBackend::with_string(text, SIZE).into_drawing_area();
    let (mut area, lines) = frame(chart, 0.0, &root)?;
    for (line, points) in chart.lines.iter().zip(lines) {
        let style = COLOURS[line.colour % COLOURS.len()].stroke_width(2);
        let dots = if points.len() <= MOST_DOTS { points.clone() } else { Vec::new() };
        if line.is_dashed {
            area.draw_series(DashedLineSeries::new(points, 5, 5, style))?;
        } else {
            area.draw_series(LineSeries::new(points, style))?;
        }
        area.draw_series(dots.into_iter().map(|at| Circle::new(at, 3, style.filled())))?;
    }
    root.present()
}

fn draw_named(chart: &Chart<'_>, text: &mut String) -> Result<(), DrawError> {
    let root = SVGBackend::with_string(text, SIZE).into_drawing_area();
    let (area, lines) = frame(chart, 0.08, &root)?;
    let half = i32::try_from(SIZE.0 / 2).unwrap_or_default();
    let height = i32::try_from(LETTERS).unwrap_or_default();
    let mut points = Vec::new();
    for (line, places) in chart.lines.iter().zip(&lines) {
        points.extend(places.iter().map(|place| (area.backend_coord(place), line)));
    }
    points.sort_by_key(|((_, y), _)| *y);
    // The lower end of the last name in the left and in the right half. The next one goes below.
    let mut written = [0, 0];
    for ((x, y), line) in points {
        let colour = COLOURS[line.colour % COLOURS.len()];
        let (is_right, style) = (x > half, colour.stroke_width(2));
        let style = if line.is_dashed { style } else { style.filled() };
        root.draw(&Circle::new((x, y), 5, style))?;
        let (side, beside) = if is_right { (HPos::Right, -10) } else { (HPos::Left, 10) };
        let below = &mut written[usize::from(is_right)];
        let middle = y.max(*below);
        *below = middle + height;
        let font = ("sans-serif", LETTERS - 2).into_text_style(&root);
        let name = Text::new(
            line.name.as_str(),
            (x + beside, middle),
            font.pos(Pos::new(side, VPos::Center)),
        );
        root.draw(&name)?;
    }
    root.present()
}

fn draw_lanes(lanes: &Lanes<'_>, text: &mut String) -> Result<(), DrawError> {
    let count = lanes.lanes.len();
    let height = 90 + 18 * u32::try_from(count).unwrap_or(u32::MAX);
    let root = SVGBackend::with_string(text, (SIZE.0, height)).into_drawing_area();
    // Each lane is centred on a whole number, and the first lane is on top.
    let place = |lane: usize| to_f64((count - 1 - lane) as u64);
    let mut area = ChartBuilder::on(&root)
        .margin(8)
        .margin_right(24)
        .x_label_area_size(48)
        .y_label_area_size(68)
        .build_cartesian_2d(lanes.range.clone(), -0.5..to_f64(count as u64) - 0.5)?;
    area.configure_mesh()
        .x_labels(7)
        .x_desc(lanes.x)
        .disable_y_mesh()
        .disable_y_axis()
        .label_style(("sans-serif", LETTERS))
        .axis_desc_style(("sans-serif", LETTERS))
        .x_label_formatter(&|x| Scale::Linear.label(*x))
        .light_line_style(WHITE)
        .bold_line_style(GREY)
        .draw()?;
    for (lane, (name, spans)) in lanes.lanes.iter().enumerate() {
        let middle = place(lane);
        area.draw_series(spans.iter().map(|Span { range, paint }| {
            let corners = [(range.start, middle - 0.4), (range.end, middle + 0.4)];
            Rectangle::new(corners, paint.rgb().mix(paint.strength).filled())
        }))?;
        let (x, y) = area.backend_coord(&(lanes.range.start, middle));
        let font = ("sans-serif", LETTERS - 3).into_text_style(&root);
        let place = Pos::new(HPos::Right, VPos::Center);
        root.draw(&Text::new(name.as_str(), (x - 6, y), font.pos(place)))?;
    }
    root.present()
}

impl Paint {
    fn rgb(self) -> RGBColor {
        COLOURS[self.colour % COLOURS.len()]
    }
}

/// Removes the points of a line that fall on the same pixel as the one before.
fn thinned(points: &[(f64, f64)], x: &Range<f64>, y: &Range<f64>) -> Vec<(f64, f64)> {
    let part = |value: f64, range: &Range<f64>| (value - range.start) / (range.end - range.start);
    let pixel = |&(a, b): &(f64, f64)| {
        let (a, b) = (part(a, x) * f64::from(SIZE.0), part(b, y) * f64::from(SIZE.1));
        (libm::round(a), libm::round(b))
    };
    let mut thinned = points.to_vec();
    thinned.dedup_by(|next, kept| pixel(next) == pixel(kept));
    thinned
}

/// The maximum number of points of a line that are also marked with dots.
const MOST_DOTS: usize = 20;

/// Returns the points of a line in chart coordinates, without those that the scale cannot show.
fn placed(chart: &Chart<'_>, line: &Series) -> Vec<(f64, f64)> {
    let place = |&(x, y): &(f64, f64)| Some((chart.x_scale.place(x)?, chart.y_scale.place(y)?));
    line.points.iter().filter_map(place).collect()
}

impl Scale {
    fn place(self, value: f64) -> Option<f64> {
        match self {
            Self::Linear | Self::FromZero => Some(value),
            Self::Logarithmic => (value > 0.0).then(|| libm::log10(value)),
        }
    }

    /// Returns the label for a position on the axis.
    fn label(self, place: f64) -> String {
        let value = match self {
            Self::Linear | Self::FromZero => place,
            Self::Logarithmic => libm::pow(10.0, place),
        };
        if value.abs() >= 100.0 {
            format!("{value:.0}")
        } else if value.abs() >= 0.01 || value == 0.0 {
            let text = format!("{value:.2}");
            text.trim_end_matches('0').trim_end_matches('.').to_owned()
        } else {
            format!("{value:.0e}")
        }
    }
}

/// Returns the range of an axis: all values, or a default range if they do not span one.
fn range(scale: Scale, values: impl Iterator<Item = f64>) -> Range<f64> {
    let least = if scale == Scale::FromZero { 0.0 } else { f64::INFINITY };
    let (low, high) = values
        .fold((least, f64::NEG_INFINITY), |(low, high), value| (low.min(value), high.max(value)));
    if low < high {
        low..high
    } else if high.is_finite() {
        low..low + 1.0
    } else {
        0.0..1.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chart(points: Vec<(f64, f64)>, y_scale: Scale) -> Chart<'static> {
        let line = Series { name: "a <b>".to_owned(), points, is_dashed: false, colour: 9 };
        Chart {
            title: "T",
            caption: "what",
            x: "x",
            y: "y",
            x_scale: y_scale,
            y_scale,
            lines: vec![line],
        }
    }

    #[test]
    fn a_page_is_complete_and_escapes_text() {
        let mut page = Page::new("a & b");
        page.paragraph("1 < 2");
        page.preformatted("x\ny");
        page.draw(&chart(vec![(0.0, 1.0), (1.0, 10.0)], Scale::Logarithmic));
        let html = page.html();
        for expected in ["<title>a &amp; b</title>", "1 &lt; 2", "<svg", "a &lt;b&gt;", "</html>"] {
            assert!(html.contains(expected), "{expected}: {html}");
        }
        assert!(!html.contains("http://") || html.contains("http://www.w3.org/2000/svg"));
        assert!(!html.contains("<script") && !html.contains("<link"), "the page is self-contained");
    }

    #[test]
    fn lanes_are_named_and_filled() {
        let paint = Paint { colour: 0, strength: 0.5 };
        let lane = |name: &str| (name.to_owned(), vec![Span { range: 1.0..2.0, paint }]);
        let lanes = vec![lane("n1"), lane("n2")];
        let (title, caption, x, key) = ("T", "what", "x", vec![("dead", paint)]);
        let mut page = Page::new("a");
        page.draw_lanes(&Lanes { title, caption, x, range: 0.0..3.0, lanes, key });
        let html = page.html();
        for expected in ["n1", "n2", "dead", "opacity=\"0.5\""] {
            assert!(html.contains(expected), "{expected}: {html}");
        }
    }

    #[test]
    fn charts_without_points_with_one_point_and_with_zeros_are_drawn() {
        for points in [vec![], vec![(1.0, 1.0)], vec![(0.0, 0.0), (1.0, 0.0)]] {
            for scale in [Scale::Linear, Scale::FromZero, Scale::Logarithmic] {
                let chart = chart(points.clone(), scale);
                assert!(svg(|text| draw(&chart, text)).ends_with("</svg>\n"));
                assert!(svg(|text| draw_named(&chart, text)).ends_with("</svg>\n"));
            }
        }
    }
}
