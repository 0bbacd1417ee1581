// Runs in every page before its own scripts. It reports what the page offers and carries out clicks; Python decides.
(() => {
  const MAX_ELEMENTS = 6000, MAX_LINKS = 1500, MAX_CONTROLS = 300, MAX_FIELDS = 100, MAX_OPTIONS = 30;
  const QUIET_MS = 40, SHORT_TIMER_MS = 350, BLANK_LENGTH = 100;
  const FIELDS = "input:not([type=hidden],[type=submit],[type=button],[type=image],[type=reset]),select,textarea";
  const DIALOG = "dialog,[role=dialog],[role=alertdialog],.modal";
  const SCRIPTED = "[data-method],[data-turbo-method],[hx-post],[hx-put],[hx-patch],[hx-delete]";
  const BUTTONS = `button,input[type=submit],input[type=button],input[type=image],summary,[role=button],[role=tab],
    [role=menuitem],[onclick],[data-toggle],[data-bs-toggle],[hx-get],${SCRIPTED}`;
  const ALERTS = "[role=alert],[aria-live],[class*=error],[class*=danger],[class*=alert],[class*=invalid],[class*=flash]";
  const PIXEL = "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==";

  // Dialogs open after short timers, so a page with one pending is not quiet. Timers that renew themselves do not count.
  const setTimer = window.setTimeout.bind(window), clearTimer = window.clearTimeout.bind(window);
  const timers = new Set();
  let depth = 0, changedAt = 0, elements = [];
  window.setTimeout = (callback, delay, ...rest) => {
    if (typeof callback !== "function" || delay > SHORT_TIMER_MS) return setTimer(callback, delay, ...rest);
    const own = depth + 1;
    const id = setTimer(() => {
      timers.delete(id);
      depth = own;
      try { callback.apply(window, rest); } finally { depth = 0; }
    }, delay);
    if (own <= 2) timers.add(id);
    return id;
  };
  window.clearTimeout = (id) => { timers.delete(id); clearTimer(id); };
  new MutationObserver(() => { changedAt = performance.now(); }).observe(document, { childList: true, subtree: true });
  const pause = (ms) => new Promise((resolve) => setTimer(resolve, ms));

  // Any other attribute may be the hook of a script, such as data-method or hx-confirm.
  const INERT = /^(href|class|id|style|title|target|rel|lang|hreflang|dir|tabindex|accesskey|role|aria-.*|data-(v-|test).*)$/;
  const CLICKS = ["click", "mousedown", "mouseup", "pointerdown", "pointerup"];
  const listening = new WeakSet(), listen = EventTarget.prototype.addEventListener;
  EventTarget.prototype.addEventListener = function (type, ...rest) {
    if (this instanceof Element && CLICKS.includes(type)) listening.add(this);
    return listen.call(this, type, ...rest);
  };
  const hasHandler = (link) => !link.getAttributeNames().every((name) => INERT.test(name)) ||
    link.matches("[rel~=nofollow i],[role=button],[onclick] *") ||
    [link, ...link.querySelectorAll("*")].some((each) => listening.has(each) || CLICKS.some((type) => each[`on${type}`]));

  const opened = [];
  window.open = (url) => { opened.push(String(url)); return null; };
  window.print = () => {};
  delete window.SharedWorker; // it would outlive its page; scripts do without, as on some phones
  const noAnimation = new CSSStyleSheet();
  noAnimation.replaceSync("*,::before,::after{transition-duration:0s!important;animation-duration:0s!important;" +
    "animation-iteration-count:1!important;scroll-behavior:auto!important}");
  document.adoptedStyleSheets = [noAnimation];

  const short = (text, length = 80) => String(text ?? "").replace(/\s+/g, " ").trim().slice(0, length).toWellFormed();
  // A form's fields shadow its properties, so attributes are read through the prototype.
  const attribute = (element, name) => Element.prototype.getAttribute.call(element, name) ?? "";
  const isVisible = (element) => element.checkVisibility({ visibilityProperty: true });
  const absolute = (url) => { try { return new URL(url, document.baseURI).href; } catch { return ""; } };
  const indexOf = (element) => elements.push(element) - 1;
  const isPageLink = (element) =>
    element.matches("a[href]") && !/^(#(?!!?\/)|javascript:|$)/.test(attribute(element, "href")) && !element.matches(SCRIPTED);

  function* walk(root) {
    for (const element of root.querySelectorAll("*")) {
      yield element;
      if (element.shadowRoot) yield* walk(element.shadowRoot);
    }
  }

  const groupOf = (input) => !input.name ? [input] :
    [...(input.form ?? input.getRootNode()).querySelectorAll(`input[name="${CSS.escape(input.name)}"]:not([type=hidden])`)];

  function describeField(element) {
    const type = element.matches("input") ? element.type : element.localName;
    const label = short(element.labels?.[0]?.textContent);
    let value = element.value, options = [];
    if (type === "select") {
      options = [...element.options].filter((each) => !each.disabled).map((each) => [each.value, short(each.text)]);
    } else if (type === "radio" || type === "checkbox") {
      const group = groupOf(element);
      if (group[0] !== element) return null;
      value = group.some((each) => each.checked) ? "checked" : "";
      options = group.map((each) => [each.value, short(each.labels?.[0]?.textContent)]);
    }
    const hints = ["placeholder", "id", "autocomplete", "aria-label"].map((name) => attribute(element, name));
    return {
      index: indexOf(element), type, name: element.name, hints: short([label, ...hints].join(" "), 200),
      value: short(value, 200), options: options.slice(0, MAX_OPTIONS),
      is_required: element.required || attribute(element, "aria-required") === "true" || label.endsWith("*"),
      min: element.min ?? "", max: element.max ?? "", max_length: element.maxLength ?? -1,
    };
  }

  // Widgets hide the real field of a choice, a file or an editor.
  const isEditable = (field) => !field.disabled && !field.readOnly && (isVisible(field) ||
    (field.matches("select,textarea,[type=file],[type=radio],[type=checkbox]") && isVisible(field.parentElement ?? field)));

  // Returns the element whose fields a button sends: its form, its dialog, or the nearest container that has any.
  function scopeOf(element) {
    const scope = element.form ?? element.closest(`form,${DIALOG}`);
    if (scope || !element.matches("button,input,[role=button]")) return scope;
    let parent = element.parentElement;
    for (let level = 0; parent && level < 4; level++, parent = parent.parentElement) {
      if (parent.querySelector(FIELDS)) return parent.querySelector("form") ? null : parent;
    }
    return null;
  }

  function describeControl(element, fieldsOf) {
    const isForm = element.localName === "form";
    const form = isForm ? element : ["submit", "image"].includes(element.type) ? element.form : null;
    const named = [element, ...(isForm ? [] : element.querySelectorAll("i,svg,span,img,use"))].slice(0, 5);
    const hints = named.flatMap((each) => [...each.attributes])
      .filter(({ name }) => /^(id|class|name|value|title|href|onclick|aria-label|data-.*)$/.test(name))
      .map(({ name, value }) => name === "class" ? value.replace(/\S*:\S*|\S*(block|clear|reset)\S*/g, "") :
        name === "data-dismiss" || name === "data-bs-dismiss" ? "dismiss" : short(value));
    if (element.hasAttribute("hx-delete")) hints.unshift("delete");
    const scripted = ["hx-post", "hx-put", "hx-patch", "data-url"].map((name) => attribute(element, name)).find(Boolean) ||
      (element.matches(SCRIPTED) ? attribute(element, "href") : "");
    const action = form && (attribute(element, "formaction") || attribute(form, "action"));
    const method = form && (attribute(element, "formmethod") || attribute(form, "method")).toUpperCase();
    const target = action || scripted || (method === "POST" ? location.href : "");
    const text = isForm ? "" : element.matches("input") ? element.value : element.innerText;
    return {
      index: indexOf(element),
      label: short(text) || short(attribute(element, "aria-label") || attribute(element, "title") || attribute(element, "id")),
      hints: short(hints.join(" "), 600),
      shape: short(`${element.localName} ${attribute(element, "class").replace(/\b(active|open|show|selected|collapsed)\b/g, "")}`),
      target: target ? absolute(target) : "",
      method: form ? (method === "POST" ? "POST" : "GET") : "",
      heading: short(element.closest(DIALOG)?.querySelector("h1,h2,h3,h4,h5,header,[class*=title],.header")?.textContent),
      fields: fieldsOf(isForm ? element : scopeOf(element)),
    };
  }

  function isControl(element) {
    if (element.localName === "form") {
      return !element.querySelector("button:not([type=button]),[type=submit],[type=image]") &&
        [...element.querySelectorAll(FIELDS)].some(isVisible);
    }
    // A disabled button counts if it has fields, because filling them may enable it.
    if ((element.disabled && !scopeOf(element)) || element.type === "reset" || isPageLink(element) || !isVisible(element)) return false;
    if (element.matches(BUTTONS)) return true;
    if (element.matches("a")) return !isJump(element);
    const hasPointer = (each) => each && getComputedStyle(each).cursor === "pointer";
    return hasPointer(element) && !hasPointer(element.parentElement) && !element.matches(`label,option,${FIELDS}`) &&
      !element.querySelector("a[href],button");
  }

  function isJump(anchor) {
    const place = document.getElementById(attribute(anchor, "href").slice(1));
    return place ? isVisible(place) : !anchor.hasAttribute("href") && !anchor.textContent.trim() && !anchor.children.length;
  }

  function linksOf(all) {
    const links = new Map();
    const add = (url, label, anchor) => {
      url = absolute(url);
      if (!url.startsWith(location.origin)) return;
      const has_handler = Boolean(anchor && hasHandler(anchor)), key = `${url} ${has_handler}`;
      const hints = (anchor ? [anchor, ...anchor.querySelectorAll("*")] : []).slice(0, 5)
        .flatMap((each) => ["class", "title", "alt", "aria-label"].map((name) => attribute(each, name)))
        .map((text) => text.replace(/\S+:\S+/g, "")); // classes for other states, such as aria-invalid:text-danger
      if (links.has(key) || (!anchor && links.has(`${url} true`))) return;
      links.set(key, { url, label: short(label), hints: short(hints.join(" "), 300), is_anchor: Boolean(anchor), has_handler });
    };
    for (const element of all) {
      if (isPageLink(element)) add(attribute(element, "href"), element.textContent.trim() || element.title, element);
      if (element.matches("iframe[src]")) add(element.src, "", false);
    }
    for (const element of all) {
      for (const { name, value } of element.attributes) {
        if (/^(data-|hx-get)/.test(name) && /^(\/|http)[^\s"]+$/.test(value)) add(value, element.textContent, false);
      }
    }
    const text = (document.body?.textContent ?? "").slice(0, 500000);
    for (const [url] of text.matchAll(/https?:\/\/[^\s"'`\\)\]]+/g)) add(url.replace(/[.,;:]+$/, ""), "", false);
    for (const url of opened.splice(0)) add(url, "", false);
    return [...links.values()].slice(0, MAX_LINKS);
  }

  function survey() {
    if (document.readyState === "loading") return null;
    elements = [];
    if (!document.contentType.includes("html")) return JSON.stringify({ url: location.href });
    const all = [...walk(document)].slice(0, MAX_ELEMENTS), scopes = new Map([[null, []]]);
    const fieldsOf = (scope) => {
      if (!scopes.has(scope)) {
        const fields = [...scope.querySelectorAll(FIELDS)].filter(isEditable).slice(0, MAX_FIELDS);
        scopes.set(scope, fields.map(describeField).filter(Boolean));
      }
      return scopes.get(scope);
    };
    const controls = all.filter(isControl).slice(0, MAX_CONTROLS).map((each) => describeControl(each, fieldsOf));
    const alerts = [...document.querySelectorAll(ALERTS)].filter((each) => isVisible(each) && !each.querySelector(FIELDS))
      .map((each) => short(each.innerText, 1000)).filter(Boolean).slice(0, 10);
    const text = short(`${document.title} ${document.body?.innerText ?? ""}`, 1000);
    return JSON.stringify({ url: location.href, links: linksOf(all), controls, alerts, text });
  }

  function enter(field, value) {
    if (field.type === "radio" || field.type === "checkbox") return groupOf(field).find((each) => each.value === value)?.click();
    field.focus({ preventScroll: true });
    if (field.type === "file") {
      const files = new DataTransfer();
      files.items.add(/image|png|avatar|photo|logo/i.test(`${field.accept} ${field.name} ${location.pathname}`)
        ? new File([Uint8Array.from(atob(PIXEL), (each) => each.charCodeAt(0))], `${value}.png`, { type: "image/png" })
        : new File([value], `${value}.txt`, { type: "text/plain" }));
      field.files = files.files;
    } else {
      // React notices a value only if it is set through the prototype.
      Object.getOwnPropertyDescriptor(Object.getPrototypeOf(field), "value").set.call(field, value);
    }
    for (const name of ["input", "change", "keyup"]) field.dispatchEvent(new Event(name, { bubbles: true, composed: true }));
    field.blur();
  }

  async function fill(entries) {
    for (const [index, value] of entries) {
      try { enter(elements[index], value); } catch { /* the other fields may be enough */ }
      await Promise.resolve();
    }
  }

  function click(index) {
    const element = elements[index];
    const form = element.localName === "form" ? element : element.form;
    form?.removeAttribute("target");
    changedAt = performance.now();
    if (form === element) return HTMLFormElement.prototype.requestSubmit.call(form);
    if (element.disabled) return;
    const options = { bubbles: true, cancelable: true, composed: true, view: window, pointerType: "mouse" };
    for (const name of ["pointerdown", "mousedown", "pointerup", "mouseup", "click"]) {
      element.dispatchEvent(new PointerEvent(name, options));
    }
  }

  // Waits until the page stops changing. Returns whether it is still blank, as while a single-page application starts.
  async function quiet(limit) {
    const end = performance.now() + limit;
    do await pause(10);
    while (performance.now() < end && (timers.size || performance.now() - changedAt < QUIET_MS));
    timers.clear();
    return document.scripts.length > 0 && (document.body?.innerText ?? "").length < BLANK_LENGTH &&
      ![...walk(document)].some((each) => each.matches("a[href],button,input") && isVisible(each));
  }

  // A navigation that the proxy drops ends the parsing without DOMContentLoaded.
  let isParsed = false;
  document.addEventListener("DOMContentLoaded", () => { isParsed = true; });
  const isLoading = () => !isParsed && document.readyState !== "complete";

  Object.defineProperty(window, "__explorer", { value: { survey, fill, click, quiet, isLoading } });
})();
