//! Charts of one world: how the other nodes saw one node, and how much all nodes sent.

use std::collections::BTreeMap;
use std::ops::Range;

use mingle_proto::Instant;
use mingle_wire::State;

use super::page::{Chart, Lanes, Page, Paint, Scale, Series, Span};
use crate::base::statistics::to_f64;
use crate::observers::story::{Story, Turn};
use crate::observers::tape::label;

/// The states in which each observer saw one node, with their time ranges in seconds.
type Views = BTreeMap<u32, Vec<(Range<f64>, Option<State>)>>;

/// The maximum number of lanes that are drawn.
const MOST_LANES: usize = 32;

impl Story {
    /// Returns the node that others suspected and declared dead most often.
    fn most_doubted(&self) -> u32 {
        let mut doubts = BTreeMap::<u32, u64>::new();
        for turn in &self.turns {
            let is_doubt = matches!(turn.seen, Some(State::Suspect | State::Dead));
            *doubts.entry(turn.subject).or_default() += u64::from(is_doubt);
        }
        let most = doubts.into_iter().max_by_key(|&(subject, count)| (count, u32::MAX - subject));
        most.map_or(0, |(subject, _)| subject)
    }

    /// Renders the page. `summary` is the text about all worlds, and `command` reproduces the page.
    #[must_use]
    pub fn page(&self, name: &str, seed: u64, summary: &str, command: &str) -> String {
        let subject = self.about.unwrap_or_else(|| self.most_doubted());
        let mut page = Page::made_by(&format!("{name}: the life of n{subject}"), command);
        page.paragraph(&format!(
            "The charts show the world with seed {seed}. The text below them covers all worlds."
        ));
        if self.missed > 0 {
            page.paragraph(&format!(
                "Only the first {} of {} view changes were recorded. To record just those that concern one node, name it with --about.",
                self.turns.len(),
                self.missed + self.turns.len() as u64
            ));
        }
        let views = self.views_of(subject);
        let range = self.interesting(subject);
        page.draw_lanes(&self.lanes(subject, &views, &range));
        page.draw(&opinions(subject, &views, &range));
        page.draw(&self.traffic());
        page.preformatted(summary);
        page.html()
    }

    /// Returns the states in which each observer saw the subject, with their time ranges.
    fn views_of(&self, subject: u32) -> Views {
        let mut turns = BTreeMap::<u32, Vec<&Turn>>::new();
        for turn in self.turns.iter().filter(|turn| turn.subject == subject) {
            turns.entry(turn.observer).or_default().push(turn);
        }
        let mut views = Views::new();
        for life in self.lives.iter().filter(|life| life.host != subject) {
            let view = views.entry(life.host).or_default();
            let until = life.until.unwrap_or(self.end);
            let mut from = life.from;
            let mut seen = life.knows_others.then_some(State::Alive);
            for turn in turns.get(&life.host).into_iter().flatten() {
                if (life.from..=until).contains(&turn.at) {
                    view.push((seconds(from)..seconds(turn.at), seen));
                    (from, seen) = (turn.at, turn.seen);
                }
            }
            view.push((seconds(from)..seconds(until), seen));
        }
        views
    }

    /// Returns the time range to draw: from shortly before the first change in a view of the
    /// subject until shortly after the last one, or the whole time if no view changed.
    fn interesting(&self, subject: u32) -> Range<f64> {
        let mut times =
            self.turns.iter().filter(|turn| turn.subject == subject).map(|turn| turn.at);
        let all = 0.0..seconds(self.end).max(1.0);
        let Some(first) = times.next() else { return all };
        let (first, last) = (seconds(first), seconds(times.next_back().unwrap_or(first)));
        let margin = (0.1 * (last - first)).max(1.0);
        (first - margin).max(all.start)..(last + margin).min(all.end)
    }

    fn lanes(&self, subject: u32, views: &Views, range: &Range<f64>) -> Lanes<'static> {
        let cut = |of: &Range<f64>, paint| {
            let cut = of.start.max(range.start)..of.end.min(range.end);
            (cut.start < cut.end).then_some(Span { range: cut, paint })
        };
        let own = self.lives.iter().filter(|life| life.host == subject).filter_map(|life| {
            cut(&(seconds(life.from)..seconds(life.until.unwrap_or(self.end))), RUNS)
        });
        let mut lanes = vec![(format!("n{subject} runs"), own.collect())];
        let step = views.len().div_ceil(MOST_LANES).max(1);
        for (observer, view) in views.iter().step_by(step) {
            let spans = view.iter().filter_map(|(of, seen)| cut(of, paint((*seen)?)));
            lanes.push((label(*observer), spans.collect()));
        }
        let key = STATES.map(|state| (state.as_str(), paint(state)));
        Lanes {
            title: "How the other nodes saw it",
            caption: "The top lane shows when the node itself was running. Each lane below it shows how one of the other nodes saw it. \
                      A lane is empty while that other node was down or did not know the node. In a large cluster, only some of the \
                      other nodes are shown.",
            x: "seconds",
            range: range.clone(),
            lanes,
            key: key.into(),
        }
    }

    fn traffic(&self) -> Chart<'static> {
        // Average over several seconds in long worlds, so that the line stays readable.
        let step = self.sent.len().div_ceil(300).max(1);
        let line = |way: usize, name: &str| {
            let point = |(index, seconds): (usize, &[[u64; 2]])| {
                let bytes: u64 = seconds.iter().map(|sent| sent[way]).sum();
                let per_second = to_f64(bytes) / to_f64(seconds.len() as u64);
                (to_f64((index * step) as u64), per_second / to_f64(self.hosts()))
            };
            Series::new(name, self.sent.chunks(step).enumerate().map(point).collect(), 2 * way)
        };
        Chart {
            title: "Traffic",
            caption: "Bytes that each node sent per second, averaged over all nodes that ever ran. Headers of UDP and TCP are not counted.",
            x: "seconds",
            y: "bytes per node and second",
            x_scale: Scale::FromZero,
            y_scale: Scale::FromZero,
            lines: vec![line(0, "in packets"), line(1, "on streams")],
        }
    }

    fn hosts(&self) -> u64 {
        let last = self.lives.iter().map(|life| life.host).max();
        last.map_or(1, |last| u64::from(last) + 1)
    }
}

/// Charts how many observers saw the subject in each state, over time.
fn opinions(subject: u32, views: &Views, range: &Range<f64>) -> Chart<'static> {
    let line = |state: State| {
        let is_it = |(_, seen): &&(Range<f64>, Option<State>)| *seen == Some(state);
        let mut steps: Vec<(f64, f64)> = views
            .values()
            .flatten()
            .filter(is_it)
            .flat_map(|(of, _)| [(of.start, 1.0), (of.end, -1.0)])
            .collect();
        steps.sort_by(|a, b| a.0.total_cmp(&b.0));
        let (mut count, mut points) = (0.0, Vec::new());
        for (at, change) in steps {
            let at = at.clamp(range.start, range.end);
            points.push((at, count));
            count += change;
            points.push((at, count));
        }
        // All views end together with the world. That is no change of state, so leave it out.
        points.retain(|&(at, _)| at < range.end);
        points.extend(points.last().map(|&(_, count)| (range.end, count)));
        Series::new(format!("{} n{subject}", state.as_str()), points, paint(state).colour)
    };
    let lines = STATES.into_iter().map(line).filter(|line| !line.points.is_empty());
    Chart {
        title: "How the news spread",
        caption: "The number of other nodes that saw the node in each state. The steeper a line, the faster the news spread.",
        x: "seconds",
        y: "other nodes",
        x_scale: Scale::Linear,
        y_scale: Scale::FromZero,
        lines: lines.collect(),
    }
}

const RUNS: Paint = Paint { colour: 6, strength: 0.7 };

const STATES: [State; 4] = [State::Alive, State::Suspect, State::Dead, State::Left];

const fn paint(state: State) -> Paint {
    let (colour, strength) = match state {
        State::Alive => (3, 0.3),
        State::Suspect => (1, 0.9),
        State::Dead => (0, 0.9),
        State::Left => (5, 0.6),
    };
    Paint { colour, strength }
}

fn seconds(at: Instant) -> f64 {
    at.since(Instant::ORIGIN).as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::repeat::Progress;
    use crate::scenario::Scenario;

    const CRASH: &str =
        "nodes = 8\nduration = \"60s\"\n[[fault]]\nat = \"5s\"\ndo = \"crash\"\nnodes = \"3\"\n";

    #[test]
    fn the_page_is_about_the_most_doubted_node_and_shows_it_from_alive_to_dead() {
        let scenario = Scenario::from_toml(CRASH).unwrap();
        let outcome = scenario.run_with_story(1, None, &Progress::default()).unwrap();
        assert!(outcome.unmet.is_empty());
        let story = outcome.story.unwrap();
        assert_eq!(story.most_doubted(), 3);
        let views = story.views_of(3);
        assert_eq!(views.len(), 7);
        for view in views.values() {
            let seen: Vec<_> = view.iter().map(|(_, seen)| *seen).collect();
            let states = [State::Alive, State::Suspect, State::Dead].map(Some);
            assert_eq!(seen, states);
            assert!(view.windows(2).all(|pair| pair[0].0.end == pair[1].0.start));
        }
        let html = story.page("crash", 1, "text", "mingle-sim run crash.toml");
        assert!(html.contains("the life of n3") && html.contains("dead n3"));
    }
}
