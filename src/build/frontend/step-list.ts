import type { BuildFile, CopyItemSpec, LocalStep, RunMount, Step, StepIndex, Tree } from '../graph.js'

/** The same step with other trees in place of those that it refers to. */
export function withTrees(step: Step, tree: (old: Tree) => Tree): Step {
  switch (step.kind) {
    case 'run': {
      const mounts = step.mounts.map((m): RunMount => ('from' in m ? { ...m, from: tree(m.from) } : m))
      return { ...step, base: tree(step.base), mounts }
    }
    case 'copy': {
      const items = step.items.map((i): CopyItemSpec => (i.type === 'path' ? { ...i, from: tree(i.from) } : i))
      return { ...step, base: tree(step.base), items }
    }
    case 'workdir':
      return { ...step, base: tree(step.base) }
    default:
      return step
  }
}

/** A plan's steps while it is made. */
export class StepList {
  readonly #steps: Step[] = []
  /** The paths that are read from the client's directories; null for everything. */
  readonly #read = new Map<StepIndex, Set<string> | null>()

  add(step: Step): StepIndex {
    // A step that is based on a tree needs the whole tree.
    if ('base' in step) this.read(step.base, '')
    return this.#steps.push(step) - 1
  }

  /** Adds a directory of the client, of which nothing is read yet. */
  addLocal(step: Omit<LocalStep, 'followPaths'>): StepIndex {
    const index = this.add({ ...step, followPaths: null })
    this.#read.set(index, new Set())
    return index
  }

  /** Notes that a path of the tree is read; "" is all of it. */
  read(tree: Tree, path: string): void {
    const paths = tree === null ? undefined : this.#read.get(tree)
    if (paths && path !== '') paths.add(path)
    else if (paths) this.#read.set(tree!, null)
  }

  /** Adds steps that were planned separately. Returns the new index of their tree. */
  append(o: { readonly steps: readonly Step[]; readonly tree: Tree; readonly file?: BuildFile }): Tree {
    const places: StepIndex[] = []
    const moved = (tree: Tree): Tree => (tree === null ? null : places[tree]!)
    for (const step of o.steps) {
      const own = withTrees(step, moved)
      places.push(this.add(o.file && step.range ? { file: o.file, ...own } : own))
    }
    return moved(o.tree)
  }

  /** The steps that the target needs, in order. */
  finish(target: Tree): { readonly steps: readonly Step[]; readonly target: Tree } {
    this.read(target, '')
    const needed = new Set<StepIndex>(target === null ? [] : [target])
    for (let i = this.#steps.length - 1; i >= 0; i--)
      if (needed.has(i))
        withTrees(this.#steps[i]!, (tree) => {
          if (tree !== null) needed.add(tree)
          return tree
        })
    const places = new Map([...needed].sort((a, b) => a - b).map((old, place) => [old, place]))
    const moved = (tree: Tree): Tree => (tree === null ? null : places.get(tree)!)
    const steps = [...places.keys()].map((old): Step => {
      const step = withTrees(this.#steps[old]!, moved)
      const paths = this.#read.get(old)
      return step.kind === 'local' && paths ? { ...step, followPaths: [...paths].sort() } : step
    })
    return { steps, target: moved(target) }
  }
}
