// The contract between a frontend, which creates plans, and the solver, which executes them. A plan is data: it can be
// created, printed and compared without a daemon.

import type { Int64 } from '../common/int64.js'
import type { Descriptor, Digest, ImageConfig, ImagePlatform } from '../runtime/index.js'

/** A step's index in `Plan.steps`. A step refers only to earlier ones. */
export type StepIndex = number

/** Lines of a build file, the first is 1. */
export interface SourceRange {
  readonly start: number
  readonly end: number
}

interface StepBase {
  /** The name in the progress: "[build 2/5] RUN make". */
  readonly name: string
  /** The lines of the instruction; null if the step belongs to none. */
  readonly range: SourceRange | null
  /** The file that `range` refers to, if the step came with another plan (`input:KEY`); by default the plan's own. */
  readonly file?: BuildFile
  /** Whether the step is done again in this build, whatever the cache has. */
  readonly ignoreCache: boolean
}

/** A tree of files: that of a step, or an empty one for null. */
export type Tree = StepIndex | null

/** The files of an image, resolved when the plan was made. */
export interface ImageStep extends StepBase {
  readonly kind: 'image'
  /** The full name, with the digest if it came from a registry. */
  readonly reference: string
  /** Null if the image is here, and `reference` is its id. */
  readonly manifest: Descriptor | null
  readonly platform: ImagePlatform
  /**
   * The image is the result of another build (`input:KEY`). It has these layers, the lowest first, which are here, and
   * `reference` is only a name.
   */
  readonly layers?: readonly Digest[]
}

/** Files of the client. */
export interface LocalStep extends StepBase {
  readonly kind: 'local'
  /** The client's name for the directory: "context", "dockerfile", or that of a named context. */
  readonly folder: string
  /**
   * The paths and wildcards that the plan reads, without a slash at the beginning; null for everything. The client
   * follows links, and sends parent directories.
   */
  readonly followPaths: readonly string[] | null
  /** Patterns in the form of .dockerignore. */
  readonly excludePatterns: readonly string[]
}

/** A file of a server. */
export interface HttpStep extends StepBase {
  readonly kind: 'http'
  readonly url: string
  /** The file's name in the tree. */
  readonly filename: string
  readonly checksum: Digest | null
  readonly mode: number
  readonly uid: number
  readonly gid: number
}

/** A git repository. */
export interface GitStep extends StepBase {
  readonly kind: 'git'
  readonly url: string
  /** A branch, tag or commit; "" for the remote's default. */
  readonly ref: string
  /** The subdirectory that becomes the tree; "" for the whole repository. */
  readonly folder: string
  readonly keepsGitDir: boolean
  readonly checksum: string | null
}

/** How commands that run at the same time share a cache mount. */
export type CacheSharing = 'shared' | 'private' | 'locked'

/** The mode of a cache mount's directory, if the build file names none. */
export const CACHE_MODE = 0o755

/** A mount of a command. */
export type RunMount =
  | {
      readonly type: 'bind'
      readonly target: string
      readonly from: Tree
      readonly source: string
      readonly isWritable: boolean
    }
  | {
      readonly type: 'cache'
      readonly target: string
      readonly id: string
      readonly sharing: CacheSharing
      /** What the cache contains at first. */
      readonly from: Tree
      readonly source: string
      readonly isWritable: boolean
      readonly mode: number
      readonly uid: number
      readonly gid: number
    }
  | { readonly type: 'tmpfs'; readonly target: string; readonly sizeBytes: number | null }
  | {
      readonly type: 'secret'
      readonly id: string
      /** Null if the secret is in no file. */
      readonly target: string | null
      /** The variable that contains the secret; null for none. */
      readonly env: string | null
      readonly isRequired: boolean
      readonly mode: number
      readonly uid: number
      readonly gid: number
    }
  | {
      readonly type: 'ssh'
      readonly id: string
      readonly target: string
      readonly isRequired: boolean
      readonly mode: number
      readonly uid: number
      readonly gid: number
    }

/** A command. */
export interface RunStep extends StepBase {
  readonly kind: 'run'
  readonly base: Tree
  readonly args: readonly string[]
  readonly env: readonly string[]
  /** Proxy variables. They are in the command's environment, but not in the cache key. */
  readonly proxyEnv: readonly string[]
  readonly workingDir: string
  /** "" for root. Names are looked up in the tree's own accounts. */
  readonly user: string
  readonly mounts: readonly RunMount[]
  readonly network: 'default' | 'none' | 'host'
  readonly extraHosts: readonly { readonly host: string; readonly ip: string }[]
  readonly shmSizeBytes: Int64 | null
  readonly ulimits: readonly { readonly name: string; readonly soft: Int64; readonly hard: Int64 }[]
  readonly cgroupParent: string
  /** By default docker's name, which is the same for all commands. */
  readonly hostname?: string
  readonly platform: ImagePlatform
}

/** COPY and ADD. */
export interface CopyStep extends StepBase {
  readonly kind: 'copy'
  readonly base: Tree
  readonly items: readonly CopyItemSpec[]
  /** An absolute path. A trailing slash means a directory. */
  readonly destination: string
  /** "user:group" as numbers or names of the tree's own accounts; null for 0:0. */
  readonly chown: string | null
  /** Octal digits or a symbolic mode; null to keep the source's. */
  readonly chmod: string | null
  /** Whether the copy depends on nothing below it. */
  readonly isLink: boolean
}

/** What is copied. */
export type CopyItemSpec =
  | {
      readonly type: 'path'
      readonly from: Tree
      /**
       * The path below the tree's root, without a slash at the beginning; "" for all of it. With `hasWildcards` it is a
       * pattern.
       */
      readonly path: string
      readonly hasWildcards: boolean
      /** Whether local archives are unpacked (ADD). */
      readonly unpacks: boolean
      /**
       * Whether the path is kept (--parents), from "/./" on if it contains that. In the part that is kept, `**` stands
       * for any directories.
       */
      readonly keepsParents: boolean
      /** Patterns of what is left out (--exclude), below the source. With `keepsParents` they match the path that is kept. */
      readonly exclude: readonly string[]
    }
  /** A heredoc. */
  | { readonly type: 'content'; readonly name: string; readonly content: string }

/** WORKDIR, which creates a missing directory. */
export interface WorkdirStep extends StepBase {
  readonly kind: 'workdir'
  readonly base: Tree
  readonly path: string
  readonly user: string
}

/** One step of a plan. */
export type Step = ImageStep | LocalStep | HttpStep | GitStep | RunStep | CopyStep | WorkdirStep

/**
 * An entry of an image's history. The layers of `target` belong to the entries that have one, including those of the
 * base image.
 */
export type HistoryEntry = NonNullable<ImageConfig['history']>[number]

/** One target for one platform. */
export interface Plan {
  /** Only steps that the target needs, each after those that it refers to. */
  readonly steps: readonly Step[]
  /** The tree with the image's files. */
  readonly target: Tree
  /** Configuration and history, without the digests and times of layers, which the export adds. */
  readonly config: Omit<ImageConfig, 'rootfs' | 'created'>
  readonly platform: ImagePlatform
  /** The build file, for errors that show its lines. */
  readonly file: BuildFile
  /** SOURCE_DATE_EPOCH of the build file or the client, in seconds; absent if there is none. */
  readonly epoch?: number
}

/** A build file with its text. */
export interface BuildFile {
  readonly name: string
  readonly text: string
}

/**
 * Every error about a build file has this as the field `source` of its ShoalError. The client prints the lines around
 * it.
 */
export interface SourceError {
  readonly file: BuildFile
  readonly ranges: readonly SourceRange[]
}

/** A build check's finding (https://docs.docker.com/reference/build-checks/). */
export interface BuildWarning {
  readonly rule: string
  readonly text: string
  readonly description: string
  readonly url: string
  readonly ranges: readonly SourceRange[]
}
