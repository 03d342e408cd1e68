// A page that updates itself keeps what a person has entered, and never replaces the version under a form.
//
// An element with data-object and data-version shows that version of an object. An update waits for the person if it
// has another version of something that a form decides on, or no place for a text that they have typed.
"use strict";

{
  const FORM = "form[method=post]";
  const FIELDS = `${FORM} :is(textarea, select, input:not([type=hidden]))`;
  const main = () => document.getElementById("main");
  const notice = document.getElementById("outdated");
  let entered = [];
  let movesOn = false;

  const isTick = (field) => field.type === "checkbox" || field.type === "radio";
  const keyOf = (field) => [field.form.getAttribute("id"), field.name, isTick(field) ? field.value : ""].join(" ");
  const fieldsIn = (page) => new Map([...page.querySelectorAll(FIELDS)].map((field) => [keyOf(field), field]));
  const versionsIn = (page) => [page, ...page.querySelectorAll("[data-object]")].filter((each) => each.dataset.object);

  function entriesIn(page) {
    return [...fieldsIn(page)].map(([key, field]) => ({
      key,
      value: field.value,
      checked: field.checked,
      text: isTick(field) || field.type === "select-one" ? "" : field.value.trim(),
    }));
  }

  // The objects that a form on this page decides on, and of which the update has another version.
  function replacedBy(update) {
    const latest = new Map(versionsIn(update).map((each) => [each.dataset.object, each.dataset.version]));
    return versionsIn(main())
      .filter((each) => each.closest(FORM) || each.querySelector(FORM))
      .map((each) => each.dataset)
      .filter(({ object, version }) => latest.has(object) && latest.get(object) !== version)
      .map(({ object }) => object);
  }

  // Shows one of the notice's texts, or hides it.
  function tell(state, objects = []) {
    notice.hidden = !state;
    for (const part of notice.querySelectorAll("[data-state]")) {
      part.hidden = !part.dataset.state.split(" ").includes(state);
    }
    notice.querySelector("[data-objects]").textContent = objects.join(", ");
  }

  function keepAside(text) {
    const box = document.getElementById("set-aside");
    box.appendChild(document.createElement("blockquote")).textContent = text;
    box.hidden = false;
  }

  document.addEventListener("htmx:before:swap", (event) => {
    const { ctx } = event.detail;
    if (ctx.sourceElement !== main()) return;
    entered = entriesIn(main());
    const update = new DOMParser().parseFromString(ctx.text, "text/html").getElementById("main");
    const places = update ? fieldsIn(update) : new Map();
    const homeless = entered.filter((each) => each.text && !places.has(each.key));
    const hasFailed = !update || ctx.response.status !== 200;
    const replaced = update ? replacedBy(update) : [];
    const isWanted = movesOn;
    movesOn = false;
    // Somebody whose login has ended sees no more than they need to save their text.
    const isRefused = [401, 403, 404].includes(ctx.response.status) && update && !homeless.length;
    if (hasFailed ? !isRefused : !isWanted && (replaced.length || homeless.length)) {
      event.preventDefault();
      tell(hasFailed ? "failed" : replaced.length ? "changed" : "closed", replaced);
      return;
    }
    tell(null);
    if (ctx.response.status === 401) document.querySelectorAll("header :is(nav, .me)").forEach((each) => each.remove());
    homeless.forEach((each) => keepAside(each.text));
    if (isWanted) {
      main().focus();
      scrollTo(0, 0);
    }
  });

  // This comes right after the new content is in place, before a key can be pressed.
  document.addEventListener("htmx:before:settle", () => {
    const fields = fieldsIn(main());
    for (const { key, value, checked } of entered.splice(0)) {
      const field = fields.get(key);
      if (!field) continue;
      if (isTick(field)) field.checked = checked;
      else if (field.value !== value && (!field.options || [...field.options].some((each) => each.value === value))) {
        field.value = value;
      }
    }
  });

  notice.querySelector("button").addEventListener("click", () => {
    movesOn = true;
    htmx.trigger("#news", "changed");
  });
}
