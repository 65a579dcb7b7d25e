// Escaped HTML and SVG, and the shapes that all parts of the player draw. page.py joins the scripts in one scope.
/* exported box, clamp, cross, fill, line, mark, number, text */

const STAR = "M0-8 2.2-2.8 7.8-2.4 3.5 1.3 4.8 6.8 0 3.8-4.8 6.8-3.5 1.3-7.8-2.4-2.2-2.8Z";
const SHAPES = {
  "": "M-3 0a3 3 0 1 0 6 0a3 3 0 1 0-6 0",
  request: "M-6-6H6L0 5Z",
  answer: "M-6 5H6L0-6Z",
  elected: "M0-7 7 0 0 7-7 0Z",
  timer: "M-5 0a5 5 0 1 0 10 0a5 5 0 1 0-10 0M0-3V0H2.5",
  crash: "M-5-5 5 5M-5 5 5-5",
  partition: "M-6-6h4V6h-4ZM2-6h4V6H2Z",
  heal: "M-2.5-7h5v4.5H7v5H2.5V7h-5V2.5H-7v-5h4.5Z",
  overwrite: "M-5.5-5.5h11v11h-11Z",
  departure: "M-5 8V-8L8-3.5-2.5 1V8Z",
  commit: STAR,
  conflict: STAR,
};

class Markup {
  constructor(source) {
    this.source = source;
  }
}

function sourceOf(value) {
  if (value instanceof Markup) return value.source;
  if (Array.isArray(value)) return value.map(sourceOf).join("");
  if (value === false || value === null || value === undefined) return "";
  return String(value).replace(/[&<>"']/g, (character) => `&#${character.charCodeAt(0)};`);
}

// Every value in an html`...` template is escaped, unless it comes from such a template itself.
const html = (parts, ...values) => new Markup(parts.map((part, i) => part + sourceOf(values[i])).join(""));

function fill(node, markup) {
  node.innerHTML = sourceOf(markup);
}

const clamp = (value, low, high) => Math.max(low, Math.min(high, value));
const number = (value, digits = 0) =>
  value.toLocaleString("en", { minimumFractionDigits: digits, maximumFractionDigits: digits });
const line = (x0, y0, x1, y1, style) => html`<line class="${style}" x1="${x0}" y1="${y0}" x2="${x1}" y2="${y1}"/>`;
const box = (x0, y0, x1, y1, style, radius = 0) =>
  html`<rect class="${style}" x="${x0}" y="${y0}" width="${Math.max(0, x1 - x0)}" height="${y1 - y0}" rx="${radius}"/>`;
const text = (content, x, y, style) => html`<text class="${style}" x="${x}" y="${y + 4}">${content}</text>`;
const mark = (kind, x = 0, y = 0) =>
  html`<path class="mark ${kind}" transform="translate(${x} ${y})" d="${SHAPES[kind]}"/>`;
const cross = (x, y) => html`<path d="M${x - 3} ${y - 3}l6 6m0-6l-6 6"/>`;
