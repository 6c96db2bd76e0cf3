//! Draws SVG: ratios as bars, with a line where Apache Kafka stands, and latencies as curves.

const WIDTH: f64 = 720.0;
/// Where the bars begin, and how long the longest is.
const LEFT: f64 = 130.0;
const BAR_LENGTH_MAX: f64 = 540.0;
/// Where the first group begins, below the title and the legend.
const TOP: f64 = 80.0;
const BAR_HEIGHT: f64 = 14.0;
const GROUP_HEIGHT: f64 = 38.0;
/// These two differ also for eyes that confuse red and green.
const COLOURS: [&str; 2] = ["#0b6fa4", "#e69f00"];

/// The height of the area that holds curves.
const CURVES_HEIGHT: f64 = 260.0;

/// A drawn plot.
pub struct Picture {
    pub title: String,
    pub svg: String,
}

impl Picture {
    fn new(title: &str, height: f64, shapes: &[String]) -> Self {
        let frame = [
            format!("<title>{title}</title>"),
            rectangle((0.0, 0.0), (WIDTH, height), "white"),
            text((12.0, 22.0), r#" font-size="15" font-weight="bold""#, title),
        ];
        let svg = format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" \
             viewBox=\"0 0 {WIDTH} {height}\" font-family=\"sans-serif\" font-size=\"12\">\n{}\n</svg>\n",
            [&frame, shapes].concat().join("\n")
        );
        Self { title: title.to_owned(), svg }
    }
}

/// Groups of two bars. No text may hold markup.
pub struct Plot {
    pub title: String,
    /// The labels of the first and the second bar of each group.
    pub series: [&'static str; 2],
    pub groups: Vec<(String, [f64; 2])>,
}

impl Plot {
    pub fn draw(&self) -> Picture {
        let largest = self.groups.iter().flat_map(|(_, bars)| *bars).fold(1.0, f64::max);
        let length = |ratio: f64| ratio / largest * BAR_LENGTH_MAX;
        let height = TOP + GROUP_HEIGHT * self.groups.len() as f64 + 6.0;
        let mut shapes = Vec::new();
        for ((name, colour), x) in self.series.iter().zip(COLOURS).zip([LEFT, LEFT + 220.0]) {
            shapes.push(rectangle((x, 36.0), (12.0, 12.0), colour));
            shapes.push(text((x + 18.0, 46.0), "", name));
        }
        let kafka = LEFT + length(1.0);
        shapes.push(rectangle((kafka, TOP - 6.0), (1.0, height - TOP), "#999"));
        shapes.push(text((kafka, TOP - 11.0), r#" text-anchor="middle""#, "Apache Kafka"));
        for (place, (name, bars)) in self.groups.iter().enumerate() {
            let top = TOP + GROUP_HEIGHT * place as f64;
            shapes.push(text((LEFT - 8.0, top + BAR_HEIGHT + 4.0), r#" text-anchor="end""#, name));
            for ((ratio, colour), y) in bars.iter().zip(COLOURS).zip([top, top + BAR_HEIGHT]) {
                shapes.push(rectangle((LEFT, y), (length(*ratio), BAR_HEIGHT - 1.0), colour));
                let end = (LEFT + length(*ratio) + 5.0, y + BAR_HEIGHT - 3.0);
                shapes.push(text(end, "", &format!("{ratio:.2}")));
            }
        }
        Picture::new(&self.title, height, &shapes)
    }
}

/// Curves on a logarithmic scale. No text may hold markup.
pub struct Curves {
    pub title: String,
    /// Each curve has one positive value for each label.
    pub labels: Vec<&'static str>,
    pub curves: Vec<Curve>,
}

pub struct Curve {
    pub name: String,
    /// 0 or 1.
    pub colour: usize,
    pub is_dashed: bool,
    pub values: Vec<f64>,
}

impl Curves {
    pub fn draw(&self) -> Picture {
        let powers =
            || self.curves.iter().flat_map(|curve| &curve.values).map(|value| value.log10());
        let lowest = powers().fold(0.0, f64::min).floor();
        let highest = powers().fold(1.0, f64::max).ceil();
        let (left, bottom) = (LEFT / 2.0, TOP + CURVES_HEIGHT);
        let length = WIDTH - 2.0 * left;
        let x = |place: usize| left + length * place as f64 / (self.labels.len() as f64 - 1.0);
        let y =
            |power: f64| (bottom - CURVES_HEIGHT * (power - lowest) / (highest - lowest)).round();
        let mut shapes = Vec::new();
        for power in lowest as i32..=highest as i32 {
            let (y, value) =
                (y(power.into()), format!("{:.*}", (-power).max(0) as usize, 10_f64.powi(power)));
            shapes.push(rectangle((left, y), (length, 1.0), "#ddd"));
            shapes.push(text((left - 8.0, y + 4.0), r#" text-anchor="end""#, &value));
        }
        for (place, label) in self.labels.iter().enumerate() {
            shapes.push(text((x(place), bottom + 20.0), r#" text-anchor="middle""#, label));
        }
        for (place, curve) in self.curves.iter().enumerate() {
            let legend = left + length * place as f64 / self.curves.len() as f64;
            shapes.push(curve.line([(legend, 46.0), (legend + 24.0, 46.0)]));
            shapes.push(text((legend + 30.0, 50.0), "", &curve.name));
            let points = curve.values.iter().enumerate();
            shapes.push(curve.line(points.map(|(place, value)| (x(place), y(value.log10())))));
        }
        Picture::new(&self.title, bottom + 34.0, &shapes)
    }
}

impl Curve {
    fn line(&self, points: impl IntoIterator<Item = (f64, f64)>) -> String {
        let points: Vec<_> = points.into_iter().map(|(x, y)| format!("{x:.0},{y}")).collect();
        let (points, colour) = (points.join(" "), COLOURS.get(self.colour).unwrap_or(&"black"));
        let dashes = if self.is_dashed { r#" stroke-dasharray="6 4""# } else { "" };
        format!(
            r#"<polyline points="{points}" fill="none" stroke="{colour}" stroke-width="2"{dashes}/>"#
        )
    }
}

fn rectangle((x, y): (f64, f64), (width, height): (f64, f64), colour: &str) -> String {
    format!(r#"<rect x="{x:.0}" y="{y}" width="{width:.0}" height="{height}" fill="{colour}"/>"#)
}

fn text((x, y): (f64, f64), attributes: &str, words: &str) -> String {
    format!(r#"<text x="{x:.0}" y="{y}"{attributes}>{words}</text>"#)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_bar_fills_the_width() {
        let groups = vec![("a".to_owned(), [2.0, 0.5])];
        let svg = Plot { title: "t".to_owned(), series: ["x", "y"], groups }.draw().svg;
        for shape in [r#"y="80" width="540""#, r#"y="94" width="135""#, r#"<rect x="400" y="74""#] {
            assert!(svg.contains(shape), "{shape} in {svg}");
        }
    }

    #[test]
    fn each_power_of_ten_has_the_same_height() {
        let curve = Curve {
            name: "c".to_owned(),
            colour: 0,
            is_dashed: false,
            values: vec![1.0, 10.0, 100.0],
        };
        let svg =
            Curves { title: "t".to_owned(), labels: vec!["a", "b", "c"], curves: vec![curve] }
                .draw()
                .svg;
        assert!(svg.contains(r#"points="65,340 360,210 655,80""#), "{svg}");
    }
}
