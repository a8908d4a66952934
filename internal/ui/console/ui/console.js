// What a page does beyond links and forms: it stays up to date, follows a topic, copies commands, and takes two keys.

// The server's own pages are the only HTML that is ever parsed here. Names and records are escaped in them.
const html = window.trustedTypes ? trustedTypes.createPolicy("console", { createHTML: (s) => s }) : { createHTML: (s) => s };

const $ = (selector, root = document) => root.querySelector(selector);
const $$ = (selector, root = document) => [...root.querySelectorAll(selector)];

// busy says whether somebody points at, or works in, an element, so that nothing in it may move.
const busy = (e) => e.matches(":hover") || e.contains(document.activeElement);

// morph changes the element a into b, and touches only what differs. So the focus, the selection and open menus stay.
function morph(a, b) {
  if (a.isEqualNode(b)) return;
  if (a.nodeType !== b.nodeType || a.nodeName !== b.nodeName) return a.replaceWith(b);
  if (a.nodeType !== Node.ELEMENT_NODE) { a.data = b.data; return; }
  if (a.matches("input, textarea, select, form")) return;
  for (const { name, value } of [...b.attributes]) if (a.getAttribute(name) !== value) a.setAttribute(name, value);
  for (const { name } of [...a.attributes]) if (!b.hasAttribute(name) && name !== "open" && name !== "hidden") a.removeAttribute(name);
  if (a.nodeName === "TBODY" && [...a.children].some((row) => row.dataset.key)) return rows(a, b);
  const old = [...a.childNodes], next = [...b.childNodes];
  next.forEach((n, i) => (old[i] ? morph(old[i], n) : a.append(n)));
  old.slice(next.length).forEach((n) => n.remove());
}

// rows does the same for the rows of a table, which have keys. While somebody points at them they keep their places.
function rows(a, b) {
  const old = new Map([...a.children].map((row) => [row.dataset.key, row]));
  const still = busy(a);
  let after = null;
  for (const next of [...b.children]) {
    const row = old.get(next.dataset.key);
    old.delete(next.dataset.key);
    if (row) morph(row, next);
    if (still) continue;
    const here = row && row.isConnected ? row : next;
    if ((after ? after.nextSibling : a.firstChild) !== here) after ? after.after(here) : a.prepend(here);
    after = here;
  }
  if (!still) old.forEach((row) => row.remove());
}

// tell shows a remark about the page at its end, and hides it if it is empty.
function tell(text) {
  const stale = $("#stale");
  if (stale.textContent !== text) stale.textContent = text;
  stale.hidden = !text;
}

const notResponding = "The node is not responding.";

// reason returns what the server says and advises in a page that it could not make.
async function reason(answer) {
  const page = new DOMParser().parseFromString(html.createHTML(await answer.text()), "text/html");
  return $$(".error, .help", page).map((p) => p.textContent).join(" ");
}

// live fetches the page again while it is visible. The server says how many seconds later, by what the page costs.
// A page says so when it is stale, whether a fetch has failed, takes long, or is not due yet.
async function live() {
  const main = $("main[data-live]");
  if (!main) return;
  const freshFor = 8000; // milliseconds
  let tag = "", since = new Date(), wait = 3, trouble = "";
  const sayAge = () => {
    const stale = trouble || Date.now() - since > freshFor;
    const why = trouble || "The page is slow to refresh.";
    tell(stale ? why + " This is as of " + since.toLocaleTimeString() + "." : "");
  };
  setInterval(sayAge, 1000);

  for (;;) {
    await new Promise((done) => setTimeout(done, wait * 1000));
    if (document.hidden) await new Promise((done) => document.addEventListener("visibilitychange", done, { once: true }));
    try {
      const asked = new Date();
      const answer = await fetch(location.href, { headers: tag ? { "If-None-Match": tag } : {}, signal: AbortSignal.timeout(20000) });
      if (answer.status === 401) return location.reload();
      wait = Number(answer.headers.get("X-Refresh")) || 3;
      if (answer.ok) {
        tag = answer.headers.get("ETag") || "";
        const page = new DOMParser().parseFromString(html.createHTML(await answer.text()), "text/html");
        morph(main, $("main", page));
        ready();
      } else if (answer.status !== 304) throw { refusal: await reason(answer) };
      since = asked;
      trouble = "";
    } catch (e) {
      trouble = e.refusal || notResponding;
      wait = 3;
    }
    sayAge();
  }
}

// follow puts new records on top of the list, until it is pressed again or the page is hidden.
function follow(button) {
  const list = $("#records"), most = 500;
  const silence = 12000; // in milliseconds; the server writes a line at least every five seconds
  let stop = null, waiting = [], connected = false;
  const next = new Map(button.dataset.since.split(",").filter(Boolean).map((p) => p.split(":"))); // the offset to go on from, by partition
  const show = () => {
    if (!waiting.length || busy(list) || $("details[open]", list)) return say();
    $("#empty")?.remove();
    $("table.records").hidden = false;
    for (const record of waiting) list.prepend(...record);
    waiting = [];
    while (list.children.length > 2 * most) list.lastElementChild.remove(); // a record has two rows
    say();
  };
  const say = () => {
    button.setAttribute("aria-pressed", String(!!stop));
    const state = !stop ? "Follow" : connected ? "Following" : "Connecting…";
    button.textContent = stop && waiting.length ? state + ", " + waiting.length + " new" : state;
  };
  const run = async (mine) => {
    while (stop === mine && !document.hidden) {
      const silent = new AbortController();
      let watchdog = setTimeout(() => silent.abort(), 20000);
      try {
        const answer = await fetch(button.dataset.follow + "&since=" + encodeURIComponent("<" + [...next].map((p) => p.join(":")).join(",")), { signal: AbortSignal.any([mine.signal, silent.signal]) });
        if (answer.status === 401 || answer.status === 409) return location.reload(); // logged out, or another topic has the name now
        if (answer.status === 403) {
          tell(await reason(answer));
          return toggle(false);
        }
        if (!answer.ok) throw { refusal: await reason(answer) }; // the node may be starting, or a deleted topic be made again
        connected = true;
        tell("");
        say();
        const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
        for (let text = ""; ;) {
          clearTimeout(watchdog);
          watchdog = setTimeout(() => silent.abort(), silence);
          const { value, done } = await reader.read();
          if (done) break;
          text += value;
          const end = text.lastIndexOf("</tr>\n") + 6;
          if (end < 6) continue;
          const table = document.createElement("table");
          table.innerHTML = html.createHTML(text.slice(0, end));
          text = text.slice(end);
          for (const row of $$("tr[data-key]", table)) {
            const [partition, offset] = row.dataset.key.split("-");
            next.set(partition, Number(offset) + 1);
            waiting.push([row, row.nextElementSibling]);
          }
          waiting = waiting.slice(-most);
          show();
        }
      } catch (e) {
        if (!mine.signal.aborted) tell((e.refusal || notResponding) + " New records are not shown.");
      } finally {
        clearTimeout(watchdog);
      }
      if (stop !== mine) break;
      connected = false;
      say();
      await new Promise((done) => setTimeout(done, 1000));
    }
  };
  const toggle = (on) => {
    stop?.abort();
    stop = on ? new AbortController() : null;
    connected = false;
    say();
    if (on) run(stop);
  };
  button.addEventListener("click", () => { tell(""); toggle(!stop); });
  list.addEventListener("pointerleave", show);
  list.addEventListener("focusout", () => setTimeout(show));
  document.addEventListener("visibilitychange", () => { if (stop) document.hidden ? stop.abort() : toggle(true); });
  button.hidden = false;
  if ("atOnce" in button.dataset) toggle(true);
}

// ready shows what works with this script only.
function ready() {
  if (!navigator.clipboard) return; // browsers have none for distant pages without TLS
  for (const b of $$("[data-copy][hidden]")) {
    b.hidden = false;
    b.addEventListener("click", async () => {
      await navigator.clipboard.writeText(b.previousElementSibling.textContent);
      b.textContent = "Copied";
      setTimeout(() => (b.textContent = "Copy"), 1500);
    });
  }
}

document.addEventListener("keydown", (e) => {
  const typing = e.target.matches("input, textarea, select");
  const field = $("[data-find]") || $(".seek input");
  if (e.key === "/" && !typing && !e.ctrlKey && !e.metaKey && !e.altKey && field) {
    e.preventDefault();
    field.select();
  }
  if (e.key === "Escape") {
    const open = $("details.pop[open]");
    if (open) { open.open = false; $("summary", open).focus(); } else if (typing) e.target.blur();
  }
});
document.addEventListener("click", (e) => {
  // The second click of a double click could reach another node, or hit a button of the next page.
  if (e.detail > 1 && e.target.closest("form button")) e.preventDefault();
  for (const menu of $$("details.pop[open]")) if (!menu.contains(e.target)) menu.open = false;
});
document.addEventListener("toggle", (e) => {
  if (e.target.matches("details.pop") && e.target.open) $("input:not([type=hidden]), textarea, select", e.target)?.focus();
}, true);

ready();
$$("[data-follow]").forEach(follow);
live();
