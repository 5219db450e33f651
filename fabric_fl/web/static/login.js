// A link's secret follows "#", which browsers send to no server. This moves it into a form, and out of the history.
"use strict";

(() => {
  function follow() {
    const [, name, secret] = location.hash.match(/[#?](ticket|word)=([\w-]+)/) ?? [];
    if (!name) return;
    history.replaceState(null, "", location.pathname);
    const part = document.getElementById(`with-${name}`);
    part.querySelector(`[name=${name}]`).value = secret;
    document.getElementById("without-link").hidden = true;
    if (name === "word") return part.submit();
    part.hidden = false;
    part.querySelector("button").focus();
  }

  follow();
  addEventListener("hashchange", follow);
})();
