// @ts-check

const LINE_ENDING = /\r\n?|\n/g;

/**
 * A text area turns CR and CRLF into LF. The returned function restores each line's ending; call it after every edit.
 * A new line gets the ending that all original lines share, or else LF.
 * @param {string} original
 * @returns {(edited: string, caret: number) => string}
 */
export function lineEndingRestorer(original) {
  let endings = [...(original.match(LINE_ENDING) ?? [])];
  let shown = original.replace(LINE_ENDING, "\n");
  const usual = new Set(endings).size === 1 ? endings[0] : "\n";
  return (edited, caret) => {
    const total = countBreaks(edited);
    if (total !== endings.length) {
      let same = 0;
      while (same < caret && edited[same] === shown[same]) same += 1;
      // An edit ends at the caret, which tells adjacent line breaks apart.
      const after = Math.min(countBreaks(edited.slice(caret)), endings.length);
      const before = Math.min(countBreaks(edited.slice(0, same)), endings.length - after);
      endings = [
        ...endings.slice(0, before),
        ...Array(total - before - after).fill(usual),
        ...endings.slice(endings.length - after),
      ];
    }
    shown = edited;
    let line = 0;
    return edited.replaceAll("\n", () => endings[line++]);
  };
}

/** @param {string} text */
const countBreaks = (text) => text.split("\n").length - 1;
