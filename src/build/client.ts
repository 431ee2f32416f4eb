// The client of a build as frontend and solver see it. `src/buildkit` speaks the client's protocol and implements this.
import type { Readable, Writable } from 'node:stream'
import type { Descriptor, Digest, RegistryAuth } from '../runtime/index.js'

/** Which files of the client are wanted, and where they go. */
export interface ReceiveOptions {
  /** "context", "dockerfile", or the name of a named context. */
  readonly folder: string
  /** The paths that are wanted; null for everything. */
  readonly followPaths: readonly string[] | null
  readonly includePatterns: readonly string[]
  readonly excludePatterns: readonly string[]
  /** An empty directory that receives the files. */
  readonly into: string
  /** Whether only names and contents matter: the files are read once, and are not the beginning of a later copy. */
  readonly isReadOnce?: boolean
  readonly onBytes: (bytes: number) => void
  readonly signal: AbortSignal
}

/** A cached copy of a client's directory, updated by each transfer. */
export interface CachedCopy {
  /** The file list written by the last transfer. Null if there was none: then the directory is empty. */
  readonly before: string | null
  /** The copy's directories, the topmost first, for comparing contents. Without them only metadata is compared. */
  readonly layers?: readonly string[]
  /**
   * Called once, at the first difference. Returns the directory as the last transfer left it, and the path for the new
   * file list, or null if none is wanted.
   */
  open(): Promise<{ readonly into: string; readonly list: string | null }>
}

/** A content store on the client (an OCI image layout). */
export interface ContentStore {
  /** @throws notFound if there is no such blob */
  read(digest: Digest): AsyncIterable<Uint8Array>
  /** Sends a blob, unless it is there already. */
  write(blob: Pick<Descriptor, 'digest' | 'size'>, content: () => AsyncIterable<Uint8Array>): Promise<void>
}

/** The client of a build, with its files, secrets and credentials. */
export interface BuildClient {
  /** The cache key of copied files. It is stable for one directory, but other directories may have it too. */
  readonly sharedKey: string
  /**
   * Receives files. Modes, links, times and extended attributes are the client's, and everything belongs to 0:0. Names
   * and links stay below `into`.
   */
  receive(options: ReceiveOptions): Promise<void>
  /**
   * Brings a copy up to date. Only what has changed is written. Returns false if nothing has.
   *
   * @throws notFound `noKeptList` if the list file of the last transfer cannot be read; conflict `staleCopy` if a file
   *   differs in its contents alone
   */
  update(copy: CachedCopy, options: Omit<ReceiveOptions, 'into' | 'isReadOnce'>): Promise<boolean>
  /** A tar that was given on standard input. `id`: the one in `http://buildkit-session/ID`. */
  upload(id: string): Readable
  /** Null if the client has no credentials for this registry. */
  credentials(host: string): Promise<RegistryAuth | null>
  /** Null if there is no such secret. It has at most 500 KiB. */
  secret(id: string): Promise<Uint8Array | null>
  /** Whether the client forwards an agent under this id. */
  hasAgent(id: string): Promise<boolean>
  /** Opens a connection to the agent. It ends with either side. */
  agent(id: string): { readonly input: Writable; readonly output: Readable }
  /** Sends a tree to the client for `--output`. `exporter`: the number of the output. */
  sendTree(exporter: number, root: string, signal: AbortSignal): Promise<void>
  sendFile(exporter: number, content: Readable, signal: AbortSignal): Promise<void>
  /** A content store on the client, by the name that the client gave it. */
  contentStore(name: string): ContentStore
}
