// Loads each page in a frame of each width, uses its navigation and charts as a reader would, and reports what it saw.
/* exported inspect */

function point(window, svg, x, y, type, pointerType) {
  const { x: clientX, y: clientY } = new DOMPoint(x, y).matrixTransform(svg.getScreenCTM());
  svg.dispatchEvent(new window.PointerEvent(type, { clientX, clientY, pointerType, bubbles: true }));
}

function readTip(tip) {
  const values = [...tip.querySelectorAll("div")].map((row) => [...row.querySelectorAll("span, b")].map((node) => node.textContent));
  return { title: tip.querySelector("b").textContent, heading: tip.querySelector("small").textContent, values };
}

// The page prefixes each id in a figure with the figure's name.
function figureName(svg) {
  return svg.querySelector("[id$='-figure_1']").id.replace(/(-narrow)?-figure_1/, "");
}

function checkChart(window, svg, expect) {
  const tip = window.document.querySelector(".tip");
  const { plots } = JSON.parse(svg.querySelector(".values").textContent);
  const drawn = () => [...svg.querySelectorAll("[data-series]")].filter((g) => window.getComputedStyle(g).display !== "none");
  const tips = [];
  svg.scrollIntoView({ block: "center" });
  for (const { points } of plots.flatMap((plot) => plot.series)) {
    const [x, y, heading, value] = points.at(-1);
    for (const [type, pointerType] of [["pointermove", "mouse"], ["pointerdown", "touch"]]) {
      point(window, svg, x, y, type, pointerType);
      const box = tip.getBoundingClientRect();
      expect(!tip.hidden && [heading, value].every((text) => tip.textContent.includes(text)), `no ${value} at ${heading}`);
      expect(box.left >= 0 && box.right <= window.innerWidth && box.top >= 0, "the tooltip leaves the screen");
      point(window, svg, x, y, "pointerleave", pointerType);
      expect(tip.hidden === (pointerType === "mouse"), "the tooltip must outlast a tap, and only a tap");
    }
    tips.push(readTip(tip));
  }
  const switches = [...svg.querySelectorAll(".switch")];
  for (const button of switches) {
    const before = drawn().length;
    button.focus();
    expect(window.document.activeElement === button, "a legend entry takes no focus");
    button.dispatchEvent(new window.KeyboardEvent("keydown", { key: "Enter" }));
    expect(drawn().length < before && button.ariaPressed === "false", `Enter does not hide ${button.ariaLabel}`);
    for (const { points } of plots[0].series.filter((series) => series.name === button.ariaLabel)) {
      point(window, svg, ...points[0].slice(0, 2), "pointermove", "mouse");
      const names = [...tip.querySelectorAll("span")].map((span) => span.textContent);
      expect(!names.includes(button.ariaLabel), "a hidden series has values");
    }
    button.dispatchEvent(new window.MouseEvent("click"));
    expect(drawn().length === before, `a click does not restore ${button.ariaLabel}`);
  }
  return { name: figureName(svg), tips, switches: switches.map((button) => button.ariaLabel) };
}

function checkPage(window) {
  const [page, problems] = [window.document, new Set()];
  const expect = (holds, problem) => holds || problems.add(problem);
  const links = [...page.querySelectorAll("nav a")];
  expect(page.querySelector("section").getBoundingClientRect().top < 150, "the title and the navigation are too tall");
  expect(links.length === page.querySelectorAll("section").length, "a section has no link");
  expect(page.querySelector("nav, section").matches("nav"), "the navigation is not at the top");
  for (const link of links) {
    link.click();
    const target = page.querySelector(":target");
    expect(target, `the link ${link.hash} leads nowhere`);
    const isOpening = target?.querySelector(".cards") && target.querySelector(":scope > .wide");
    expect(!isOpening, `the link ${link.text} leads to the charts above its tables`);
  }
  for (const details of page.querySelectorAll("details:has(svg.chart)")) details.open = true;
  const charts = [...page.querySelectorAll("svg.chart")].filter((svg) => svg.clientHeight).map((svg) => checkChart(window, svg, expect));
  expect(page.documentElement.scrollWidth <= window.innerWidth, "scrolls sideways");
  expect(!page.querySelector("img, u"), "has injected markup");
  const figures = [...page.querySelectorAll("figure > svg")].map(figureName);
  const stills = [...page.querySelectorAll("noscript")].flatMap((node) => node.textContent.match(/[\w-]+(?=-figure_1")/g) ?? []);
  return { charts, figures: [...figures, ...stills], problems: [...problems] };
}

async function inspect(pages, widths) {
  const results = [];
  for (const width of widths) {
    for (const page of pages) {
      const frame = Object.assign(document.createElement("iframe"), { src: page, width, height: 800 });
      await new Promise((resolve) => document.body.appendChild(frame).addEventListener("load", resolve));
      const { problems, ...seen } = checkPage(frame.contentWindow);
      results.push({ page, width, ...seen, problems: [...problems, ...frame.contentWindow.errors] });
      frame.remove();
    }
  }
  document.querySelector("output").textContent = JSON.stringify(results);
}
