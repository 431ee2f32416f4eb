/**
 * What the log needs of a disk. The real one is in node-disk.ts. Simulations have one that loses writes, or writes them
 * in part.
 */

/** One change of a record. */
export type StoreOp =
  | { readonly type: 'put'; readonly key: Uint8Array; readonly value: Uint8Array }
  | { readonly type: 'del'; readonly key: Uint8Array }

/** The database that contains the log. */
export interface KeyValueStore {
  /** All records in the order of their keys. */
  records(): AsyncIterable<readonly [key: Uint8Array, value: Uint8Array]>
  /**
   * Writes all or nothing, durable once it resolves. There must never be two at a time, since they could run in either
   * order.
   */
  batch(ops: readonly StoreOp[]): Promise<void>
  /** Deletes [from, to) in pieces and without a sync, for records that nobody reads any more. */
  discard(from: Uint8Array, to: Uint8Array): Promise<void>
  /** How much of the space that is reserved for a full disk holds batches. Absent if the store has no reserve. */
  readonly reserveUsedPercent?: number
  /** Allocates or empties the reserve, if the disk has space for that. A failure is as final as that of a batch. */
  restoreReserve?(): Promise<void>
  close(): Promise<void>
}

/** A file that is being written under a temporary name. */
export interface FileSink {
  write(bytes: Uint8Array): Promise<void>
  /** Flushes the file, renames it to its final name, and flushes the directory. */
  commit(): Promise<void>
  abort(): Promise<void>
}

/** A file that is read from its beginning. */
export interface FileSource {
  /** The next `length` bytes; fewer only at the end. */
  read(length: number): Promise<Uint8Array>
  close(): Promise<void>
}

/** A small file whose start is overwritten again and again. */
export interface InPlaceFile {
  /** Writes without fsync: the content survives a crash of the process, but perhaps not of the host. */
  write(bytes: Uint8Array): void
  sync?(): Promise<void>
  /** Prepares for writes on a full disk, and removes the padding that those have left. `content` is that of the last write. */
  restoreReserve?(content: Uint8Array): Promise<void>
  close(): void
}

/** The file system, as far as the log uses it. */
export interface Disk {
  /** Makes the directory and its parents durably, accessible to the owner only. */
  makeDirectory(path: string): Promise<void>
  openStore(path: string): Promise<KeyValueStore>
  /** Null if there is no such file. */
  readFile(path: string): Promise<Uint8Array | null>
  /** Writes a file that only its owner can read. After a crash, either the old or the new content is there. */
  replaceFile(path: string, bytes: Uint8Array): Promise<void>
  createFile(path: string): Promise<FileSink>
  openFile(path: string): Promise<FileSource>
  /** Opens the file, or makes it. The handle stays open, since every write of the log uses it. */
  openInPlace(path: string): Promise<InPlaceFile>
  /** The names in a directory, sorted; empty if it does not exist. */
  list(path: string): Promise<readonly string[]>
  /** Removes a file or a whole directory. Nothing happens if it does not exist. */
  remove(path: string): Promise<void>
  freeBytes(path: string): Promise<number>
}

/** While the disk is full, a file that is written in place may be padded with zeros to this length. It is a whole block on any btrfs. */
export const PADDED_BYTES = 64 * 1024
