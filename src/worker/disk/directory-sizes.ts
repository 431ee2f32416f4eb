import { execFile } from 'node:child_process'

/** How long one run of `du` may take, in ms. The next one continues after the directory at which it was stopped. */
const RUN_TIMEOUT_MS = 10_000
const RUNS_MAX = 3

export interface SizeOptions {
  readonly unit: 'bytes' | 'inodes'
  readonly signal: AbortSignal
}

/** What each directory takes of its own file system. Those that could not be measured in time are missing. */
export async function directorySizes(
  paths: readonly string[],
  options: SizeOptions,
  run = runDu,
): Promise<Map<string, number>> {
  const sizes = new Map<string, number>()
  let remaining = paths
  for (let runs = 0; runs < RUNS_MAX && remaining.length > 0; runs++) {
    options.signal.throwIfAborted()
    for (const line of (await run(remaining, options)).split('\0').slice(0, -1))
      sizes.set(line.slice(line.indexOf('\t') + 1), Number.parseInt(line, 10))
    remaining = remaining.slice(remaining.findLastIndex((path) => sizes.has(path)) + 2)
  }
  return sizes
}

/** Resolves with its output so far. It also fails if a file is removed meanwhile, so its exit status is ignored. */
function runDu(paths: readonly string[], { unit, signal }: SizeOptions): Promise<string> {
  const args = ['-s', '-x', '--null', '--files0-from=-', unit === 'bytes' ? '--block-size=1' : '--inodes']
  const limits = { signal, timeout: RUN_TIMEOUT_MS, maxBuffer: 64 << 20 }
  return new Promise((resolve) => {
    const { stdin } = execFile('du', args, limits, (_, stdout) => resolve(stdout))
    stdin?.on('error', () => {}).end(paths.join('\0'))
  })
}
