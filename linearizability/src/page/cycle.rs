//! A cycle of transactions as an SVG graph: boxes on an ellipse, an arrow for each dependency.

use std::f64::consts::{PI, TAU};
use std::fmt::Write as _;

use maud::Render as _;

use super::Bar;
use crate::explain::abbreviate;
use crate::report::Anomaly;

/// Half the width and half the height of a box, in pixels.
const HALF: (f64, f64) = (110.0, 44.0);

/// The maximum number of lines of operations in a box, and of characters in each line.
const LINES_MAX: usize = 4;
const WIDTH_MAX: usize = 28;

pub(super) fn draw(anomaly: &Anomaly, bars: &[Bar]) -> String {
    let count = f64::from(u32::try_from(anomaly.cycle.len()).unwrap_or(u32::MAX));
    let radius = (130.0 + 45.0 * count, if count > 2.0 { 30.0 + 35.0 * count } else { 0.0 });
    let half = (radius.0 + HALF.0 + 10.0, radius.1 + HALF.1 + 20.0);
    let centre = |step: f64| {
        let angle = PI + TAU * step / count;
        (half.0 + radius.0 * angle.cos(), half.1 + radius.1 * angle.sin())
    };
    let (width, height) = (2.0 * half.0, 2.0 * half.1);
    let mut svg = format!(
        "<svg class=\"cycle\" role=\"img\" aria-label=\"{}\" width=\"{width}\" viewBox=\"0 0 {width} {height}\">\n",
        anomaly.summary.render().0
    );
    for (step, edge) in (0..).map(f64::from).zip(&anomaly.cycle) {
        let label =
            [Some(edge.kind), edge.key.as_deref()].into_iter().flatten().collect::<Vec<_>>();
        let _ = writeln!(
            svg,
            "<g class=\"edge {}\"><title>{}</title>",
            edge.kind,
            edge.reason.render().0
        );
        arrow(centre(step), centre(step + 1.0), &abbreviate(&label.join(" "), 20), &mut svg);
        svg.push_str("</g>\n");
        if let Some(bar) = bars.get(edge.from) {
            node(centre(step), bar, &mut svg);
        }
    }
    svg + "</svg>\n"
}

fn node((x, y): (f64, f64), bar: &Bar, svg: &mut String) {
    let (left, top, width, height) = (x - HALF.0, y - HALF.1, 2.0 * HALF.0, 2.0 * HALF.1);
    let _ = write!(
        svg,
        "<g class=\"node\"><title>{}</title>\
         <rect x=\"{left:.0}\" y=\"{top:.0}\" width=\"{width}\" height=\"{height}\" rx=\"6\"/>\
         <text x=\"{x:.0}\" y=\"{:.0}\"><tspan class=\"name\">T{}, process {}</tspan>",
        bar.label.render().0,
        top + 17.0,
        bar.line,
        bar.process
    );
    let mut steps: Vec<&str> = bar.label.split(", ").collect();
    if steps.len() > LINES_MAX {
        steps.splice(LINES_MAX - 1.., [".."]);
    }
    for step in steps {
        let _ = write!(
            svg,
            "<tspan x=\"{x:.0}\" dy=\"15\">{}</tspan>",
            abbreviate(step, WIDTH_MAX).render().0
        );
    }
    svg.push_str("</text></g>\n");
}

/// An arrow from the edge of one box to that of another, bent outwards.
fn arrow(from: (f64, f64), to: (f64, f64), label: &str, svg: &mut String) {
    let (dx, dy) = (to.0 - from.0, to.1 - from.1);
    let length = dx.hypot(dy);
    let bend =
        (from.0.midpoint(to.0) + 50.0 * dy / length, from.1.midpoint(to.1) - 50.0 * dx / length);
    let leave = |(x, y): (f64, f64)| {
        let (dx, dy) = (bend.0 - x, bend.1 - y);
        let share = ((HALF.0 + 3.0) / dx.abs()).min((HALF.1 + 3.0) / dy.abs()).min(0.95);
        (x + share * dx, y + share * dy)
    };
    let ((x1, y1), (x2, y2)) = (leave(from), leave(to));
    let angle = (y2 - bend.1).atan2(x2 - bend.0).to_degrees();
    let _ = writeln!(
        svg,
        "<path d=\"M{x1:.0} {y1:.0}Q{:.0} {:.0} {x2:.0} {y2:.0}\"/>\
         <polygon points=\"0,0 -11,-5 -11,5\" transform=\"translate({x2:.0} {y2:.0}) rotate({angle:.0})\"/>\
         <text x=\"{:.0}\" y=\"{:.0}\">{}</text>",
        bend.0,
        bend.1,
        bend.0,
        bend.1 + 4.0,
        label.render().0
    );
}
