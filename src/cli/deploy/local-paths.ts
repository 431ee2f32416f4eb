// Decides which local paths of a project are volumes, and how each is named. Pure.

import { dirname, relative, resolve } from 'node:path'
import { isWithin, overlap } from '../../common/rules/mount-paths.js'
import { PATH_LABEL } from '../../common/rules/project-labels.js'
import type { Project } from '../../compose/index.js'
import { stableName } from '../compose/stable-name.js'

/** What the classification knows of the client's machine and the cluster. */
export interface PathFacts {
  /** The directory that `~` stands for. */
  readonly home: string
  /** The type of a local path, after symbolic links. */
  readonly typeOf: (path: string) => 'directory' | 'file' | 'missing' | 'special'
  /** A local path without symbolic links. */
  readonly realPath: (path: string) => string
  /** The labels of the cluster's volumes, by name. */
  readonly volumes: ReadonlyMap<string, Readonly<Record<string, string>>>
}

/** A local path that is a volume. */
export interface PathVolume {
  readonly path: string
  readonly displayPath: string
  readonly key: string
  readonly isFile: boolean
  /** Whether the cluster has it already. */
  readonly exists: boolean
}

/** The local paths that a project mounts, and the volumes that have them. */
export class LocalPaths {
  /** The deepest first. */
  readonly #volumes: PathVolume[]
  readonly #aliases = new Map<string, string>()

  constructor(
    private readonly project: Project,
    private readonly facts: PathFacts,
  ) {
    const mounts = Object.values(project.services)
      .flatMap((service) => service.volumes ?? [])
      .filter((mount) => mount.type === 'bind' && isLocalSource(project, mount.source!))
    const written = [...new Set(mounts.map((mount) => resolve(mount.source!)))]
    const paths = [...new Set(written.map((path) => this.#inProject(path)))]
    this.#volumes = this.#existingVolumes(paths, written)
    this.#findAliases(paths)
    // Parents come first, so that a path inside a new volume becomes a part of it.
    const writable = mounts.filter((mount) => !mount.read_only).map((mount) => this.pathOf(mount.source!))
    for (const path of writable.sort())
      if (!this.volumeOf(path)) this.#volumes.push(this.#volume(this.displayPath(path)))
    this.#volumes.sort((a, b) => b.path.length - a.path.length || (a.path < b.path ? -1 : 1))
  }

  /** The path that a mount's source stands for. */
  pathOf(source: string): string {
    const path = this.#inProject(resolve(source))
    return this.#aliases.get(path) ?? path
  }

  /** Rewrites a path that leads into the project from outside, by a symbolic link, as one below the project's directory. */
  #inProject(path: string): string {
    const { directory } = this.project
    if (isWithin(path, directory)) return path
    const realDirectory = this.facts.realPath(directory)
    // The shortest prefix counts, since the links inside the project are part of a path's name.
    const parts = path.split('/')
    for (let count = 2; count <= parts.length; count++) {
      const real = this.facts.realPath(parts.slice(0, count).join('/'))
      if (isWithin(real, realDirectory)) return resolve(directory, relative(realDirectory, real), ...parts.slice(count))
    }
    return path
  }

  /** The form of a path that is the same in each checkout: `./data`, `../shared` or `~/.config`. */
  displayPath(path: string): string {
    const isBelowHome = this.project.localSources?.get(path)?.startsWith('~')
    const rest = relative(isBelowHome ? this.facts.home : this.project.directory, path)
    if (!isBelowHome && isWithin(rest, '..')) return rest
    return [isBelowHome ? '~' : '.', rest].filter(Boolean).join('/')
  }

  /** The volume that has a path; undefined for project files. */
  volumeOf(path: string): PathVolume | undefined {
    return this.#volumes.find((volume) => isWithin(path, volume.path))
  }

  /** The volumes inside a directory, parents first. A mount of the directory has to show them in their places. */
  volumesBelow(path: string): PathVolume[] {
    return this.#volumes.filter((volume) => volume.path !== path && isWithin(volume.path, path)).reverse()
  }

  /** A path stays a volume once it is one, however the file mounts it later. A restored volume may lack its label. */
  #existingVolumes(paths: readonly string[], written: readonly string[]): PathVolume[] {
    const candidates = new Set<string>()
    for (const labels of this.facts.volumes.values())
      if (labels[PATH_LABEL]) candidates.add(labels[PATH_LABEL].replace(/\/$/, ''))
    for (const path of [...paths, ...written])
      for (let shown = this.displayPath(path); shown !== '.'; shown = dirname(shown)) candidates.add(shown)
    return [...candidates].map((shown) => this.#volume(shown, paths)).filter((volume) => volume.exists)
  }

  /** The path of a volume's label. One that begins with `..` may be relative to the directory without its links. */
  #pathOfLabel(displayPath: string, mounted: readonly string[]): string {
    const { project, facts } = this
    if (displayPath.startsWith('~')) return this.#inProject(resolve(facts.home, `.${displayPath.slice(1)}`))
    const bases = [project.directory, ...(isWithin(displayPath, '..') ? [facts.realPath(project.directory)] : [])]
    const paths = bases.map((base) => this.#inProject(resolve(base, displayPath)))
    return paths.find((path) => mounted.some((other) => overlap(path, other))) ?? paths[0]!
  }

  #volume(displayPath: string, mounted: readonly string[] = []): PathVolume {
    const { project, facts } = this
    const path = this.#pathOfLabel(displayPath, mounted)
    const key = stableName(displayPath)
    const labels = facts.volumes.get(`${project.name}_${key}`)
    const type = facts.typeOf(path)
    // A fresh checkout lacks a data file, which the label remembers.
    const isFile = type === 'missing' ? labels?.[PATH_LABEL] === displayPath : type === 'file'
    return { path, displayPath, key, isFile, exists: labels !== undefined }
  }

  /** Finds the paths that lead by a symbolic link to the files of another mount or a volume, which they must share. */
  #findAliases(paths: readonly string[]): void {
    const { directory } = this.project
    const realDirectory = this.facts.realPath(directory)
    const all = [...paths, ...this.#volumes.map((volume) => volume.path)]
    const targets = all.map((path) => resolve(directory, relative(realDirectory, this.facts.realPath(path))))
    for (const [i, path] of paths.entries()) {
      const target = targets[i]!
      if (!isWithin(target, directory) || this.#volumes.some((volume) => volume.path === path)) continue
      const linked = this.#volumes.findIndex((_, j) => isWithin(target, targets[paths.length + j]!))
      if (linked >= 0 && !this.volumeOf(path) && !this.volumeOf(target)) {
        // The volume was named after a link to this path.
        this.#aliases.set(path, resolve(this.#volumes[linked]!.path, relative(targets[paths.length + linked]!, target)))
        continue
      }
      const isShared = targets.some((other, j) => j !== i && overlap(target, other))
      if (isShared) this.#aliases.set(path, target)
    }
  }
}

/** Whether a bind mount's source is on the client's machine, and not on a node. */
export const isLocalSource = (project: Project, source: string): boolean =>
  project.localSources?.has(resolve(source)) ?? false
