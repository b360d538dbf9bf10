// @ts-check

/** An invalid `model[member]`. Forms show it at the control that edits this member. */
export class FieldError extends Error {
  /**
   * @param {object} model
   * @param {string} member
   * @param {string} message
   */
  constructor(model, member, message) {
    super(message);
    this.model = model;
    this.member = member;
  }
}
