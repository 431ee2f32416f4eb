// What an operator has of the simulated cluster: a laptop with the real command, and the files that containers see.
// Workloads that follow a project use only this (docs/internals/simulation.md).

/** A computer outside the cluster, with its own files and its own configuration of the command. */
export interface Laptop {
  readonly name: string
  /** An empty directory that lasts as long as the run. Use the synchronous functions of node:fs below it. */
  readonly home: string
  /** Starts `shoal ARGS`. Commands can overlap, also those of one laptop. */
  start(args: readonly string[], options: CommandOptions): RunningCommand
}

export interface CommandOptions {
  /** The working directory, below the laptop's home. */
  readonly cwd: string
  /** The host whose daemon gets the requests. */
  readonly host: string
  /** The name of a user from `shoal user create`. By default the requests are those of root, on the host's socket. */
  readonly user?: string
  /** The version of an older client, from "1.41" on. Fields that it does not know are missing from what it reads and sends. */
  readonly apiVersion?: string
  readonly env?: Readonly<Record<string, string>>
  /** Gives the command a terminal, on which a person types these lines, one for each question. */
  readonly answers?: readonly string[]
  /**
   * A callback that runs before each request is sent, such as "POST /services/create". It may interrupt or kill the
   * command, or delay the request.
   */
  readonly onRequest?: (request: string) => unknown
}

export interface RunningCommand {
  readonly ended: Promise<CommandResult>
  /** Sends SIGINT. */
  interrupt(): void
  /** Sends SIGKILL: the command's connections close, and none of its code has an effect any more. */
  kill(): void
}

export interface CommandResult {
  /** The exit status; 128 and the signal's number if a signal has ended it. */
  readonly status: number
  readonly stdout: string
  readonly stderr: string
}

/** The file system of a container, as its program sees it: its image with its mounts. Paths are absolute. */
export interface ContainerFiles {
  /** Returns a file's text, or null if there is no such file. */
  read(path: string): string | null
  /** The same, without decoding the file. */
  readBytes(path: string): Buffer | null
  /** The files at any depth below a directory, relative to it and sorted. Empty if it does not exist. */
  list(path: string): string[]
  /**
   * Writes a file durably, and creates its directories.
   * @throws an error with the `code` EROFS or ENOSPC
   */
  write(path: string, content: string): void
  /** Removes a file or a directory, if it exists. @throws like `write` */
  remove(path: string): void
}
