import { StreamTail } from "../api/stream-tail.js";
import { count, dateTime, plural, shorten } from "../core/format.js";
import { writeJson } from "../core/json.js";
import { preview } from "../core/plain.js";
import { keysOf } from "../core/table.js";
import { attribute } from "../core/values.js";
import { differences } from "../core/write-call.js";
import { valueCell } from "../items/value.js";
import { codeView } from "../ui/code.js";
import { button, choice } from "../ui/controls.js";
import { openDialog } from "../ui/dialog.js";
import { fill, h, refill } from "../ui/dom.js";
import { badge, dataTable, muted } from "../ui/parts.js";
import { emptyState, poll, spinner } from "../ui/states.js";
import { changeTable } from "./change.js";
import { streamField } from "./fields.js";

const RECORDS_MAX = 200;
const CHANGES_IN_ROW_MAX = 4;
const EVENTS = { INSERT: ["Insert", "good"], MODIFY: ["Modify", "info"], REMOVE: ["Remove", "bad"] };

export function streamTab(page) {
  const { client, table, description, signal } = page;
  if (!table.streamView) {
    const edit = (draft) => streamField(Object.assign(draft, { streamView: "NEW_AND_OLD_IMAGES" }));
    const turnOn = button("Turn on the stream", () => changeTable(page, { title: "Stream", edit }), "primary");
    return h(
      "div.card",
      emptyState("The stream is off", "With a stream, you see each change of an item here as it happens.", turnOn),
    );
  }

  const view = { start: "LATEST", isPaused: false };
  const [problem, list, status] = [h("div.slot"), h("div"), h("span.muted.grow")];
  let following;
  const follow = () => {
    following?.abort();
    following = new AbortController();
    const own = AbortSignal.any([signal, following.signal]);
    const tail = new StreamTail(client, description.LatestStreamArn, view.start);
    let records = [];
    let seen = 0;
    let drawn;
    const add = (batch) => {
      seen += batch.length;
      // The sort is stable, so records of one second stay in the order of their shard.
      records = [...batch.reverse(), ...records]
        .sort((left, right) => timeOf(right) - timeOf(left))
        .slice(0, RECORDS_MAX);
    };
    const step = async () => {
      if (view.isPaused) return undefined;
      const isBehind = await tail.read(add, own).finally(() => list.querySelector(".loading")?.remove());
      own.throwIfAborted();
      const kept = seen > RECORDS_MAX ? `, the newest ${count(RECORDS_MAX)} shown` : "";
      status.textContent = `${isBehind ? "Catching up with" : "Following"} ${plural(tail.shardCount, "shard")} · ${plural(seen, "record")}${kept}`;
      if (drawn !== seen) refill(list, recordTable(records, table));
      drawn = seen;
      return isBehind ? 0.25 : undefined;
    };
    fill(list, spinner());
    fill(problem, poll(own, 1, step));
  };
  const pause = button("Pause", () => {
    view.isPaused = !view.isPaused;
    pause.textContent = view.isPaused ? "Resume" : "Pause";
  });
  follow();
  const starts = choice(
    "Start",
    view,
    "start",
    [
      ["LATEST", "From now"],
      ["TRIM_HORIZON", "Last 24 hours"],
    ],
    follow,
  );
  return [problem, h("section.card", { "aria-label": "Records" }, h("header", starts, status, pause), list)];
}

const timeOf = (record) => record.dynamodb.ApproximateCreationDateTime;

function recordTable(records, table) {
  if (records.length === 0)
    return emptyState("Waiting for changes", "Write to the table, and the records appear here.");
  const keys = keysOf(table);
  const row = (record) => {
    const { Keys, OldImage = {}, NewImage = {}, SequenceNumber } = record.dynamodb;
    const changes = differences(OldImage, NewImage).filter(({ name }) => !attribute(Keys, name));
    // With one image only, nobody can tell what has changed.
    const isComparison = record.eventName === "MODIFY" && table.streamView === "NEW_AND_OLD_IMAGES";
    const change = ({ name, before, after }) =>
      h(
        "span.change",
        muted(`${shorten(name, 40)} `),
        isComparison
          ? [before && h("del", valueCell(before)), after && h("ins", valueCell(after))]
          : valueCell(after ?? before),
      );
    const show = () =>
      openDialog({ title: "Stream record", kind: "wide", body: codeView({ JSON: () => writeJson(record, "  ") }) });
    return [
      button(dateTime(timeOf(record)), show, "bare link", { "data-id": SequenceNumber }),
      record.userIdentity ? badge("Expired", "warn") : badge(...EVENTS[record.eventName]),
      h("bdi.value", keys.map(({ name }) => preview(attribute(Keys, name))).join(" / ")),
      [
        changes.slice(0, CHANGES_IN_ROW_MAX).map(change),
        changes.length > CHANGES_IN_ROW_MAX && muted(`and ${changes.length - CHANGES_IN_ROW_MAX} more`),
      ],
    ];
  };
  return dataTable(["Time", "Event", "Key", "Attributes"], records.map(row));
}
