import { isAbsolute, isWithin } from '../project.js'
import { Contents } from './contents.js'
import { FIRST_RELEASE } from './images.js'
import { DATA_MARK, mayBeBroken, type Release, volumePathOf } from './release.js'
import type { SchemaPromise } from './schema.js'

/** The releases that each service may have, by its name in the project. Null: it may not exist. */
export type Services = ReadonlyMap<string, readonly (Release | null)[]>

/** A state that a rollback can return to. */
export interface Revision {
  readonly services: Services
  readonly data: Contents
  /** What `service inspect` has printed then, by service. Empty if the revision was not seen complete. */
  readonly specs: ReadonlyMap<string, string>
}

/** A line of `stack history`. */
export interface HistoryLine {
  readonly Revision: number
  readonly Outcome: string
}

/** The prefix of each text that the application writes. */
export const ROW = 'row-'

/** Allows whatever one of them does. */
export function anyOf(...all: readonly Services[]): Services {
  const names = new Set(all.flatMap((services) => [...services.keys()]))
  return new Map([...names].map((name) => [name, [...new Set(all.flatMap((s) => s.get(name) ?? [null]))]]))
}

/** What a user knows about a stack, from their files, their commands and the output. */
export class StackModel {
  services: Services = new Map()
  /** The files in its volumes and absolute paths, by their paths in the project. */
  data = Contents.EMPTY
  /** The project's path, or the name in the file, of each volume that a plan has named. */
  readonly volumes = new Map<string, string>()
  readonly revisions = new Map<number, Revision>()
  history: readonly HistoryLine[] = []
  /** Every release that was deployed or may have been. */
  readonly releases: Release[] = []
  /** The specifications that a rollback has just promised. */
  promisedSpecs: ReadonlyMap<string, string> = new Map()
  /** The data that the last command has replaced, of which it has kept a retired copy. */
  replaced: Contents | null = null
  /** The volume or group of the last command, if that was an adoption. */
  adopted: string | null = null
  /** Whether earlier versions of its writable paths may be gone, so that a rollback to them fails. */
  mayLackVersions = false
  /** The releases of the containers that `compose up` has started, if the project has never been a stack. */
  composeReleases: readonly Release[] = []
  /** The stacks whose data an admin has copied into it. */
  readonly copiedFrom = new Set<string>()
  /** The services that `compose stop` has stopped, or may have, by their names in the project. */
  readonly stopped = new Set<string>()
  /** The stopped services that are certain to be stopped still. */
  readonly stillStopped = new Set<string>()
  /** The files, subdirectories and named volumes that `--replace` has named. */
  readonly replacedParts = new Set<string>()
  /** What the writable paths had before `--replace` named them as a whole. A rollback can bring that back. */
  readonly replacedPaths = new Map<string, Contents>()
  /**
   * The files of the host's path and of the volume when each was last left, once an absolute path may have been
   * imported.
   */
  imported: Partial<Record<'host' | 'volume', Contents>> | null = null
  /** The release that the tag of its shared image has in the registry. */
  published = FIRST_RELEASE
  /** The releases that no scheduled update may deploy again, since they have failed or were rolled back. */
  readonly rejected = new Set<string>()
  /** The release of the last scheduled update that has passed. */
  updatedTo: string | null = null
  /** The releases that deploys of named services have pulled. The project has them, even if only a job does. */
  readonly pulledByName = new Set<string>()
  /** Whether the leader deploys newer images. */
  hasSchedule: 'yes' | 'no' | 'maybe' = 'no'
  schemaPromise: SchemaPromise = 'migrated'
  /** What was promised while each revision was the last one, by revision. */
  readonly schemaPromises = new Map<number, SchemaPromise>()
  /** The revision that the stack still has, although a rehearsed deploy has tried to replace it. */
  attemptedOn: number | null = null
  /** Whether the last deploy has added a volume to those of earlier revisions. */
  hasNewMember = false
  hasQuota = false
  /** Whether the last command that changed it was a deploy that has succeeded, and so has converted its data. */
  isConverted = false
  hasMovedVolume = false
  /** Whether a deploy that may still run converts or imports data. It stops services until their turn in `depends_on`. */
  isStoppedForCopy = false
  /** The services that `--no-start` has created, and whether they are certain to be stopped still. */
  readonly unstarted = new Map<string, boolean>()
  /** Whether an adoption has taken a volume out of the group, to which only the next deploy returns it. */
  hasLeftGroup = false
  /** The values that `data` has had, with the time from which each has held, in ms since 1970. */
  readonly #past: { readonly sinceMs: number; readonly data: Contents }[] = [{ sinceMs: 0, data: Contents.EMPTY }]

  constructor(readonly name: string) {}

  get group(): string {
    return `${this.name}_data.group`
  }

  /** The releases that its services may have now. */
  get current(): Release[] {
    return [...this.services.values()].flat().filter((release) => release !== null)
  }

  /** Whether each command so far has had a known result. */
  get isCertain(): boolean {
    return [...this.services.values()].every((all) => all.length === 1 || all.some((r) => r?.definition.kind === 'job'))
  }

  get mayBeBroken(): boolean {
    return this.current.some((release) => mayBeBroken(release, this.data))
  }

  /** Notes that the volumes may have had this data since that time. */
  record(sinceMs: number, data = this.data): void {
    const during = this.#past.filter((entry) => entry.sinceMs > sinceMs)
    this.#past.length -= during.length
    this.#past.push({ sinceMs, data: Contents.anyOf([data, ...during.map((entry) => entry.data)]) })
  }

  /** Allows whatever the volumes may have had between two times. */
  dataBetween(fromMs: number, toMs: number): Contents {
    const first = this.#past.findLastIndex(({ sinceMs }) => sinceMs <= fromMs)
    return Contents.anyOf(this.#past.filter(({ sinceMs }, i) => i >= first && sinceMs <= toMs).map(({ data }) => data))
  }

  /** Returns a filter for the files of a volume or of the group. */
  filesOf(volume: string): (path: string) => boolean {
    if (volume === this.group) return (path) => !isAbsolute(path) && !isWithin(path, OWN_VOLUME)
    const [source, sources] = [this.volumes.get(volume), [...this.volumes.values()]]
    return (path) => source !== undefined && volumePathOf(path, sources) === source
  }
}

/** The named volume that the generator keeps out of the group. */
export const OWN_VOLUME = 'index'

/** Whether a container has changed the files that pass the filter, so that no deploy touches them. */
export function isWritten(data: Contents, where: (path: string) => boolean): 'yes' | 'no' | 'maybe' {
  const rows = data.paths(where).map((path) => data.texts(path).map((text) => text?.startsWith(ROW) === true))
  return rows.some((row) => row.every(Boolean)) ? 'yes' : rows.flat().some(Boolean) ? 'maybe' : 'no'
}

/** The contents of a path that counts as data from the start. */
export const markedAsData = (path: string): Contents => Contents.of([[`${path}/${DATA_MARK}`, ROW]])
