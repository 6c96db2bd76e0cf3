//! Draws ratios as bars in SVG, with a line where Apache Kafka stands.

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

/// Groups of two bars. No text may hold markup.
pub struct Plot {
    pub title: String,
    /// The labels of the first and the second bar of each group.
    pub series: [&'static str; 2],
    pub groups: Vec<(String, [f64; 2])>,
}

impl Plot {
    pub fn svg(&self) -> String {
        let largest = self.groups.iter().flat_map(|(_, bars)| *bars).fold(1.0, f64::max);
        let length = |ratio: f64| ratio / largest * BAR_LENGTH_MAX;
        let height = TOP + GROUP_HEIGHT * self.groups.len() as f64 + 6.0;
        let mut shapes = vec![
            format!("<title>{}</title>", self.title),
            rectangle((0.0, 0.0), (WIDTH, height), "white"),
            text((12.0, 22.0), r#" font-size="15" font-weight="bold""#, &self.title),
        ];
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
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" \
             viewBox=\"0 0 {WIDTH} {height}\" font-family=\"sans-serif\" font-size=\"12\">\n{}\n</svg>\n",
            shapes.join("\n")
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
        let svg = Plot { title: "t".to_owned(), series: ["x", "y"], groups }.svg();
        for shape in [r#"y="80" width="540""#, r#"y="94" width="135""#, r#"<rect x="400" y="74""#] {
            assert!(svg.contains(shape), "{shape} in {svg}");
        }
    }
}
