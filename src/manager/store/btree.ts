/** Identifies one writer's batch of edits. Nodes created in it may be changed in place; all others are copied. */
export type Edit = object

/** The most entries that a node may have. With more, it splits in two. */
const WIDTH = 32

type Key = string | number

class Leaf<K extends Key, V> {
  constructor(
    readonly edit: Edit,
    public keys: K[],
    readonly values: V[],
    public sharesKeys = false,
  ) {}
}

class Branch<K extends Key, V> {
  /** keys[i] is no greater than the smallest key of children[i], and greater than all keys of children[i - 1]. */
  constructor(
    readonly edit: Edit,
    public keys: K[],
    readonly children: Node<K, V>[],
    public sharesKeys = false,
  ) {}
}

type Node<K extends Key, V> = Leaf<K, V> | Branch<K, V>

/** The first position whose key is >= key. */
function lowerBound<K extends Key>(keys: readonly K[], key: K): number {
  let lo = 0
  let hi = keys.length
  while (lo < hi) {
    const mid = (lo + hi) >>> 1
    if (keys[mid]! < key) lo = mid + 1
    else hi = mid
  }
  return lo
}

/** The child that would contain the key. */
function childFor<K extends Key>(keys: readonly K[], key: K): number {
  const i = lowerBound(keys, key)
  return i < keys.length && keys[i] === key ? i : Math.max(0, i - 1)
}

/**
 * An ordered map that never changes: `set` and `delete` return a new one, which shares all equal parts. A writer that
 * passes the same `edit` again may change nodes that it made itself. So it must not hand out a tree and continue with
 * that token.
 */
export class Tree<K extends Key, V> {
  private constructor(
    private readonly root: Node<K, V>,
    readonly size: number,
  ) {}

  static empty<K extends Key, V>(): Tree<K, V> {
    return new Tree<K, V>(new Leaf<K, V>({}, [], []), 0)
  }

  get(key: K): V | undefined {
    let node = this.root
    while (node instanceof Branch) node = node.children[childFor(node.keys, key)]!
    const i = lowerBound(node.keys, key)
    return i < node.keys.length && node.keys[i] === key ? node.values[i] : undefined
  }

  set(key: K, value: V, edit: Edit): Tree<K, V> {
    const grown = { added: false }
    const [node, right] = insert(this.root, key, value, edit, grown)
    const root = right ? new Branch<K, V>(edit, [smallest(node), smallest(right)], [node, right]) : node
    return new Tree(root, this.size + (grown.added ? 1 : 0))
  }

  delete(key: K, edit: Edit): Tree<K, V> {
    if (this.get(key) === undefined) return this
    let root = remove(this.root, key, edit)
    while (root instanceof Branch && root.children.length === 1) root = root.children[0]!
    return new Tree(root, this.size - 1)
  }

  /** Visits the entries in order of their keys, from `start` on, until `visit` returns false. */
  scan(start: K | null, visit: (key: K, value: V) => boolean): void {
    scan(this.root, start, visit)
  }
}

const smallest = <K extends Key, V>(node: Node<K, V>): K => node.keys[0]!

/** A copy of a node shares its keys until they change, since most edits only replace a value. */
function ownKeys<K extends Key, V>(node: Node<K, V>): K[] {
  if (node.sharesKeys) node.keys = node.keys.slice()
  node.sharesKeys = false
  return node.keys
}

function insert<K extends Key, V>(
  node: Node<K, V>,
  key: K,
  value: V,
  edit: Edit,
  grown: { added: boolean },
): [Node<K, V>, Node<K, V> | null] {
  if (node instanceof Leaf) {
    const mine = node.edit === edit ? node : new Leaf(edit, node.keys, node.values.slice(), true)
    const i = lowerBound(mine.keys, key)
    if (i < mine.keys.length && mine.keys[i] === key) {
      mine.values[i] = value
      return [mine, null]
    }
    grown.added = true
    ownKeys(mine).splice(i, 0, key)
    mine.values.splice(i, 0, value)
    if (mine.keys.length <= WIDTH) return [mine, null]
    // Keys are usually created in order, so the left node is left full.
    const cut = i === mine.keys.length - 1 ? WIDTH : WIDTH >>> 1
    return [mine, new Leaf(edit, ownKeys(mine).splice(cut), mine.values.splice(cut))]
  }
  const mine = node.edit === edit ? node : new Branch(edit, node.keys, node.children.slice(), true)
  const i = childFor(mine.keys, key)
  const [child, right] = insert(mine.children[i]!, key, value, edit, grown)
  mine.children[i] = child
  if (mine.keys[i] !== smallest(child)) ownKeys(mine)[i] = smallest(child)
  if (right) {
    ownKeys(mine).splice(i + 1, 0, smallest(right))
    mine.children.splice(i + 1, 0, right)
  }
  if (mine.keys.length <= WIDTH) return [mine, null]
  const cut = i >= mine.keys.length - 2 ? WIDTH : WIDTH >>> 1
  return [mine, new Branch(edit, ownKeys(mine).splice(cut), mine.children.splice(cut))]
}

/** Removes the key, which has to be present. */
function remove<K extends Key, V>(node: Node<K, V>, key: K, edit: Edit): Node<K, V> {
  if (node instanceof Leaf) {
    const mine = node.edit === edit ? node : new Leaf(edit, node.keys, node.values.slice(), true)
    const i = lowerBound(mine.keys, key)
    ownKeys(mine).splice(i, 1)
    mine.values.splice(i, 1)
    return mine
  }
  const mine = node.edit === edit ? node : new Branch(edit, node.keys, node.children.slice(), true)
  const i = childFor(mine.keys, key)
  const child = remove(mine.children[i]!, key, edit)
  if (child.keys.length === 0 && mine.children.length > 1) {
    ownKeys(mine).splice(i, 1)
    mine.children.splice(i, 1)
    return mine
  }
  mine.children[i] = child
  if (child.keys.length > 0) ownKeys(mine)[i] = smallest(child)
  join(mine, i > 0 ? i - 1 : 0, edit)
  return mine
}

/** Joins two small neighbours, so that a tree that has shrunk does not keep many nearly empty nodes. */
function join<K extends Key, V>(parent: Branch<K, V>, i: number, edit: Edit): void {
  const a = parent.children[i]
  const b = parent.children[i + 1]
  if (!a || !b || a.keys.length + b.keys.length > WIDTH >>> 1) return
  if (a instanceof Leaf && b instanceof Leaf)
    parent.children[i] = new Leaf(edit, [...a.keys, ...b.keys], [...a.values, ...b.values])
  else if (a instanceof Branch && b instanceof Branch)
    parent.children[i] = new Branch(edit, [...a.keys, ...b.keys], [...a.children, ...b.children])
  ownKeys(parent).splice(i + 1, 1)
  parent.children.splice(i + 1, 1)
}

function scan<K extends Key, V>(node: Node<K, V>, start: K | null, visit: (key: K, value: V) => boolean): boolean {
  if (node instanceof Leaf) {
    for (let i = start === null ? 0 : lowerBound(node.keys, start); i < node.keys.length; i++)
      if (!visit(node.keys[i]!, node.values[i]!)) return false
    return true
  }
  let i = start === null ? 0 : childFor(node.keys, start)
  if (!scan(node.children[i]!, start, visit)) return false
  for (i++; i < node.children.length; i++) if (!scan(node.children[i]!, null, visit)) return false
  return true
}
