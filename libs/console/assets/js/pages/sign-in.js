import { Client } from "../api/client.js";
import { field, form, submitButton, textInput } from "../ui/controls.js";
import { fill, h } from "../ui/dom.js";
import { errorNotice } from "../ui/states.js";

/** Calls `onSignedIn` with a client whose key the server has accepted. */
export function signInPage(settings, onSignedIn) {
  const model = { id: "", secret: "", sessionToken: "" };
  const problem = h("div.slot");
  const submit = submitButton("Sign in");
  const signIn = async () => {
    if (submit.ariaBusy === "true") return;
    submit.ariaBusy = "true";
    try {
      onSignedIn(
        await acceptedClient(settings, {
          id: model.id.trim(),
          secret: model.secret.trim(),
          sessionToken: model.sessionToken.trim(),
        }),
      );
    } catch (error) {
      fill(problem, errorNotice(error));
    }
    submit.ariaBusy = "false";
  };
  return h(
    "main.sign-in",
    form(
      "form.card.stack",
      signIn,
      h("div.brand", h("img", { src: "icon.svg", alt: "" }), h("h1", "Stator console")),
      h("p.muted", `${settings.signedHost ?? location.host} · ${settings.region}`),
      field("Access key ID", textInput(model, "id", { autofocus: true, autocomplete: "username" })),
      field("Secret access key", textInput(model, "secret", { type: "password", autocomplete: "current-password" })),
      field(
        "Session token",
        textInput(model, "sessionToken", { type: "password", placeholder: "Only for temporary keys" }),
      ),
      problem,
      submit,
      h("small.muted", "The secret stays in this tab's memory and is never sent. A reload signs you out."),
    ),
  );
}

async function acceptedClient(settings, key) {
  if (!key.id || !key.secret) throw new Error("Enter the access key ID and its secret.");
  if (!/^[!-~]+$/.test(key.id + key.sessionToken))
    throw new Error("The access key ID or the token has a space or a character that is not ASCII.");
  const client = new Client(settings, key, settings.region);
  try {
    await client.call("ListTables", { Limit: 1 });
  } catch (error) {
    if (error.code === "InvalidSignatureException" && /does not match/.test(error.message)) {
      throw new Error("The secret does not belong to this access key ID.", { cause: error });
    }
    if (error.code === "UnrecognizedClientException")
      throw new Error("The server does not know this access key ID, or its session token.", { cause: error });
    if (error.code === "ExpiredTokenException") throw new Error("The session token has expired.", { cause: error });
    if (/requires TLS/.test(error.message)) throw error;
    // The key is good if it only lacks this permission. And a cluster without a majority is when people need the console most.
    if (error.code !== "AccessDeniedException" && !(error.status >= 500)) throw error;
  }
  return client;
}
