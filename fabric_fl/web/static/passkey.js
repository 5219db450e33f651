// Asks the device for a passkey before a form is sent, and puts its answer into the form's field "passkey".
"use strict";

(() => {
  const TIMEOUT_MS = 300000; // the default that Web Authentication recommends
  const bytes = (text) => Uint8Array.from(atob(text.replace(/-/g, "+").replace(/_/g, "/")), (letter) => letter.charCodeAt(0));
  const text = (buffer) => btoa(String.fromCharCode(...new Uint8Array(buffer))).replace(/\+/g, "-").replace(/\//g, "_").replace(/=/g, "");

  // a form whose question does not depend on what it says gets a fresh one
  async function challenge(form) {
    if (form.elements.newer?.checked) return bytes(form.dataset.challengeNewer);
    if (form.dataset.challenge) return bytes(form.dataset.challenge);
    const headers = { "X-Form-Token": form.elements.form_token?.value ?? "" };
    const answer = await fetch("/login/challenge", { method: "POST", headers });
    return new TextEncoder().encode((await answer.json()).challenge);
  }

  async function made(form) {
    const { user, name, organisation } = form.dataset;
    const { rawId, response } = await navigator.credentials.create({ publicKey: {
      challenge: await challenge(form),
      rp: { name: organisation },
      user: { id: new TextEncoder().encode(user), name, displayName: name },
      pubKeyCredParams: [-7, -8, -257].map((alg) => ({ type: "public-key", alg })),
      authenticatorSelection: { residentKey: "required", userVerification: "required" },
      timeout: TIMEOUT_MS,
    } });
    return { id: text(rawId), clientDataJSON: text(response.clientDataJSON),
      authenticatorData: text(response.getAuthenticatorData()), publicKey: text(response.getPublicKey()) };
  }

  async function signed(form) {
    const keys = (form.dataset.keys ?? "").split(" ").filter(Boolean);
    const { rawId, response } = await navigator.credentials.get({ publicKey: {
      challenge: await challenge(form),
      allowCredentials: keys.map((key) => ({ type: "public-key", id: bytes(key) })),
      userVerification: "required",
      timeout: TIMEOUT_MS,
    } });
    return { id: text(rawId), clientDataJSON: text(response.clientDataJSON),
      authenticatorData: text(response.authenticatorData), signature: text(response.signature) };
  }

  // Browsers give one error name to several causes.
  function reason(error) {
    if (/TLS|certificate/i.test(error.message)) {
      return "This browser does not trust the page's TLS certificate, so it allows no passkeys here. Ask your administrator to install the issuer's certificate in your browser.";
    }
    if (error.name !== "NotAllowedError") return error.message;
    return "The request was cancelled, the device was not unlocked within five minutes, or it has no passkey for this address. Press the button again.";
  }

  document.addEventListener("submit", async (event) => {
    const form = event.target, field = form.elements.passkey, button = event.submitter;
    if (!form.dataset.passkey || field.value || button?.hasAttribute("data-unsigned")) return;
    event.preventDefault();
    const said = form.querySelector("[role=alert]");
    said.textContent = "";
    try {
      if (!window.PublicKeyCredential) throw new Error("This browser has no passkeys here.");
      field.value = JSON.stringify(await (form.dataset.passkey === "make" ? made : signed)(form));
      form.requestSubmit(button);
    } catch (error) {
      said.textContent = `Nothing was signed. ${reason(error)}`;
    }
  });
})();
