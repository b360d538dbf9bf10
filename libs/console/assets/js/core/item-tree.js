// An item while it is edited in a form. Unlike an item, the tree may hold half-typed numbers and names that appear twice.
// A node is `{name, type, text, children}`.

import { quoted } from "./format.js";
import { fromText } from "./plain.js";
import { isSet, setMembers } from "./values.js";

export const hasChildren = (type) => type === "M" || type === "L" || isSet(type);

export const emptyNode = (type = "S", name = "") => ({ name, type, text: "", children: [] });

/** The keys come first, also if the item lacks them. */
export function itemToTree(item, keys) {
  const root = toNode({ M: item });
  const keyNodes = keys.map(
    ({ name, type }) => root.children.find((node) => node.name === name) ?? emptyNode(type, name),
  );
  root.children = [...keyNodes, ...root.children.filter((node) => !keyNodes.includes(node))];
  return root;
}

export const treeToItem = (root) => toValue(root, "").M;

/** Keeps as much of the content as the new type can hold. */
export function changeType(node, type) {
  node.type = type;
  if (type === "BOOL" && node.text !== "true") node.text = "false";
  if (isSet(type)) {
    node.children = node.children.filter((child) => !hasChildren(child.type));
    if (node.children.length === 0) node.children.push({ ...emptyNode(), text: node.text });
    node.children.forEach((child) => (child.type = type[0]));
  }
}

function toNode(value, name = "") {
  const [[type, content]] = Object.entries(value);
  const node = emptyNode(type, name);
  if (type === "M")
    node.children = Object.keys(content)
      .sort()
      .map((member) => toNode(content[member], member));
  else if (type === "L") node.children = content.map((member) => toNode(member));
  else if (isSet(type)) node.children = setMembers(value).map((member) => toNode(member));
  else if (type !== "NULL") node.text = String(content);
  return node;
}

function toValue({ type, text, children }, path) {
  if (!hasChildren(type)) return fromText(type, text, path);
  if (type !== "M") {
    const members = children.map((child, position) => toValue(child, `${path}[${position}]`));
    return { [type]: type === "L" ? members : members.map((member) => member[type[0]]) };
  }
  const members = new Map();
  for (const child of children) {
    if (members.has(child.name)) throw new Error(`The name ${quoted(child.name)} appears twice.`);
    members.set(child.name, toValue(child, path ? `${path}.${child.name}` : child.name));
  }
  return { M: Object.fromEntries(members) };
}
