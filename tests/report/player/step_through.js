// Loads each page in a frame of each width, uses its players as a reader would, and reports what went wrong.
/* exported inspect */

// Apply the rules for print in a frame as wide as a page, without running the player's script.
function fitsOnPaper(frame, player) {
  const root = player.shadowRoot;
  const { media } = [...root.styleSheets[0].cssRules].find((rule) => rule.media?.mediaText === "print");
  const [diagram, width] = [root.querySelector(".diagram"), frame.width];
  const onScreen = diagram.clientWidth;
  [media.mediaText, frame.width] = ["all", 720];
  const fits = diagram.clientWidth >= onScreen - 4 && root.lastChild.getBoundingClientRect().right <= 720;
  [media.mediaText, frame.width] = ["print", width];
  return fits;
}

function checkScene(frame, player, problems) {
  const [window, root] = [frame.contentWindow, player.shadowRoot];
  const find = (selector) => root.querySelector(selector);
  const expect = (holds, problem) => holds || problems.add(`${player.scene.key} ${problem}`);
  const press = (key) =>
    find(".player").dispatchEvent(new window.KeyboardEvent("keydown", { key, bubbles: true, composed: true }));
  const shown = () => find(".position").textContent + [...root.querySelectorAll(".say")].map((say) => say.textContent);
  const visited = new Map();
  const [tops, lengths] = [new Set(), new Set()];
  const opensAtEnd = find(".next").ariaDisabled === "true";
  press("Home");
  for (let more = true; more; press("ArrowRight")) {
    more = find(".next").ariaDisabled !== "true";
    if (visited.has(window.location.hash)) return expect(false, "the right arrow does not advance");
    visited.set(window.location.hash, shown());
    tops.add(Math.round(find(".diagram").getBoundingClientRect().top - player.getBoundingClientRect().top));
    lengths.add(player.clientWidth - find(".slider").offsetWidth); // a scroll bar may narrow both
    expect(find(".position").hash === window.location.hash, "the link differs from the address");
    expect(window.document.documentElement.scrollWidth <= frame.clientWidth, "scrolls sideways");
    expect(!/NaN|undefined|Infinity|\[object/.test(find(".player").innerHTML), "shows a missing value");
    expect(!root.querySelector("img, script, u"), "has injected markup");
  }
  expect(Math.max(...tops) - Math.min(...tops) <= 1, "the diagram moves between steps");
  expect(lengths.size === 1, "the slider changes its length");
  player.onResize(); // the observer has had no turn since the scroll bar appeared
  const marks = [...root.querySelectorAll(".marks svg")].map((mark) => mark.getBoundingClientRect());
  marks.sort((a, b) => a.left - b.left);
  expect(marks.slice(1).every((mark, i) => mark.left > marks[i].right - 0.5), "the slider's marks overlap");
  const links = [...visited.keys()];
  const summary = { steps: links.length - 1, text: find(".player").textContent, opensAtEnd };
  summary.barriers = root.querySelectorAll(".diagram .barrier").length;
  Object.assign(summary, { violation: find(".violation") !== null, cycle: find(".diagram .cycle") !== null });
  summary.marks = [...root.querySelectorAll(".marks svg")].map((mark) => Number(mark.dataset.go)).sort((a, b) => a - b);
  summary.disputed = [...root.querySelectorAll(".cell.disputed")].map((cell) => cell.querySelector("i").textContent);
  summary.chips = [...root.querySelectorAll(".flight button")].map((chip) => chip.textContent.trim());
  summary.names = [...root.querySelectorAll(".diagram .name")].map((name) => name.textContent);
  expect(fitsOnPaper(frame, player), "is cut off in print");
  press("ArrowLeft");
  expect(window.location.hash === links.at(-2), "the left arrow does not go back");
  window.location.hash = links[1];
  window.dispatchEvent(new window.Event("hashchange"));
  expect(shown() === visited.get(links[1]), "a link does not lead to its step");
  press("End");
  expect(window.location.hash === links.at(-1), "End does not go to the last step");
  find(".slider").value = find(".slider").min;
  find(".slider").dispatchEvent(new window.Event("input", { bubbles: true }));
  find(".next").click();
  expect(window.location.hash === links[1], "the slider or the button does not work");
  press(" ");
  expect(window.location.hash === (links[2] ?? links[0]) && find(".play").ariaLabel === "Pause", "space does not play");
  press("Home");
  return summary;
}

async function inspect(pages, widths) {
  const results = [];
  for (const width of widths) {
    for (const page of pages) {
      const frame = Object.assign(document.createElement("iframe"), { src: page, width, height: 800 });
      await new Promise((resolve) => document.body.appendChild(frame).addEventListener("load", resolve));
      const [problems, scenes] = [new Set(), []];
      for (const player of frame.contentDocument.querySelectorAll("trace-player")) {
        player.scenes.forEach((_, i) => {
          player.shadowRoot.querySelector(`[data-tab="${i}"]`)?.click();
          scenes.push(checkScene(frame, player, problems));
        });
      }
      results.push({ page, width, scenes, problems: [...problems, ...frame.contentWindow.errors] });
      frame.remove();
    }
  }
  document.querySelector("output").textContent = JSON.stringify(results);
}
