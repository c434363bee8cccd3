/* Draws the graphs, and shows the value under the pointer in their captions. */
(() => {
  const AXIS_WIDTH = 60;
  const PADDING = { top: 8, right: 16, bottom: 0, left: 0 };
  const drawn = new Map();

  const timeText = (seconds) =>
    new Date(seconds * 1000).toLocaleTimeString([], { timeStyle: "short", hourCycle: "h23" });

  /** Full quarters of an hour, or of a day, by the visitor's clock. */
  const timeTicks = ({ since, until }, width) => {
    const step = (until - since) / (width < 260 ? 3 : 4);
    const offset = new Date().getTimezoneOffset() * 60;
    const ticks = [];
    for (let at = Math.ceil((since - offset) / step) * step + offset; at <= until; at += step) {
      ticks.push(at);
    }
    return ticks;
  };

  /** Splits the points where readings are missing. */
  const toSegments = ({ points, maxGap }) => {
    const segments = [];
    for (const [x, y] of points) {
      const last = segments.at(-1);
      if (last && x - last.at(-1).x <= maxGap) last.push({ x, y });
      else segments.push([{ x, y }]);
    }
    return segments;
  };

  const followPointer = (element, { since, until, points }) => {
    const value = element.parentElement.querySelector("b");
    const note = element.parentElement.querySelector(".sub");
    const usual = [value.textContent, note.textContent];
    element.addEventListener("pointermove", ({ clientX }) => {
      if (points.length === 0) return;
      const { left, width } = element.getBoundingClientRect();
      const share = (clientX - left - AXIS_WIDTH) / (width - AXIS_WIDTH - PADDING.right);
      const distance = ([at]) => Math.abs(at - since - share * (until - since));
      const [at, , label] = points.reduce((a, b) => (distance(b) < distance(a) ? b : a));
      [value.textContent, note.textContent] = [label, `at ${timeText(at)}`];
    });
    element.addEventListener("pointerleave", () => {
      [value.textContent, note.textContent] = usual;
    });
  };

  const draw = (element) => {
    const plot = JSON.parse(element.dataset.plot);
    const labels = new Map(plot.ticks);
    // A single point has no line, so it is drawn as a dot.
    const series = toSegments(plot).map((data) => ({
      data,
      name: data.length === 1 ? "dot" : "line",
    }));
    followPointer(element, plot);
    return Chartist.lineChart(
      element,
      { series: series.length === 0 ? [[]] : series },
      {
        labels: "svg",
        showArea: true,
        showPoint: false,
        lineSmooth: false,
        series: { dot: { showPoint: true } },
        chartPadding: PADDING,
        axisX: {
          type: Chartist.fixedScaleAxis(),
          low: plot.since,
          high: plot.until,
          ticks: timeTicks(plot, element.clientWidth),
          offset: 22,
          labelOffset: { x: -15, y: 0 },
          labelInterpolationFnc: timeText,
        },
        axisY: {
          type: Chartist.fixedScaleAxis(),
          low: 0,
          high: plot.ticks.at(-1)[0],
          ticks: [...labels.keys()],
          offset: AXIS_WIDTH,
          labelOffset: { x: 4, y: 5 },
          labelInterpolationFnc: (value) => labels.get(value),
        },
      },
    );
  };

  const drawAll = () => {
    for (const [element, chart] of drawn) {
      if (element.isConnected) continue;
      chart.destroy();
      drawn.delete(element);
    }
    for (const element of document.querySelectorAll("[data-plot]")) {
      if (!drawn.has(element)) drawn.set(element, draw(element));
    }
  };
  new MutationObserver(drawAll).observe(document.body, { childList: true, subtree: true });
  drawAll();
})();
