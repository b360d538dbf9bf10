// @ts-check
import { FieldError } from "../core/field-error.js";
import { h, newId } from "./dom.js";

/** @type {WeakMap<Element, {model: object, member: string}>} */
const bindings = new WeakMap();

/**
 * Makes `control` the place for errors about `model[member]`, and returns it.
 * @param {HTMLElement} control
 * @param {object} model
 * @param {string} member
 */
export function bind(control, model, member) {
  bindings.set(control, { model, member });
  return control;
}

/**
 * Returns false if the error belongs to no control in `form`.
 * @param {HTMLElement} form
 * @param {Error} error
 */
export function showFieldError(form, error) {
  if (!(error instanceof FieldError)) return false;
  const control = [...form.querySelectorAll("input")].find((input) => {
    const { model, member } = bindings.get(input) ?? {};
    return model === error.model && member === error.member;
  });
  if (!control) return false;
  const message = h("small.field-error", { id: newId(), role: "alert" }, error.message);
  const row = control.closest(".key-field, .row");
  if (row) row.append(message);
  else control.after(message);
  control.ariaInvalid = "true";
  control.setAttribute("aria-errormessage", message.id);
  control.focus({ preventScroll: true });
  control.scrollIntoView({ block: "center" });
  return true;
}

/** @param {HTMLElement} form */
export function clearFieldError(form) {
  form.querySelector(".field-error")?.remove();
  const control = form.querySelector("[aria-invalid]");
  control?.removeAttribute("aria-invalid");
  control?.removeAttribute("aria-errormessage");
}
