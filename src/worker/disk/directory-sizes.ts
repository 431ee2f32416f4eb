import { execFile } from 'node:child_process'

/** How long one run of shoal-layer may take, in ms. The next one continues after the directory at which it was stopped. */
const RUN_TIMEOUT_MS = 10_000
const RUNS_MAX = 3

export interface SizeOptions {
  readonly unit: 'bytes' | 'inodes'
  /** The path of shoal-layer. */
  readonly layerTool: string
  readonly signal: AbortSignal
}

/** What each directory takes of its own file system. Those that could not be measured in time are missing. */
export async function directorySizes(
  paths: readonly string[],
  options: SizeOptions,
  run = runDiskUsage,
): Promise<Map<string, number>> {
  const sizes = new Map<string, number>()
  let remaining = paths
  for (let runs = 0; runs < RUNS_MAX && remaining.length > 0; runs++) {
    options.signal.throwIfAborted()
    for (const [, bytes, inodes, path] of (await run(remaining, options)).matchAll(/(\d+) (\d+) ([^\0]*)\0/g))
      sizes.set(path!, Number(options.unit === 'bytes' ? bytes : inodes))
    remaining = remaining.slice(remaining.findLastIndex((path) => sizes.has(path)) + 2)
  }
  return sizes
}

/** Resolves with the records that were printed before the program ended, failed or was killed. */
function runDiskUsage(paths: readonly string[], { layerTool, signal }: SizeOptions): Promise<string> {
  const limits = { signal, timeout: RUN_TIMEOUT_MS, maxBuffer: 64 << 20 }
  return new Promise((resolve) => {
    const { stdin } = execFile(layerTool, ['disk-usage'], limits, (_, stdout) => resolve(stdout))
    stdin?.on('error', () => {}).end(paths.join('\0'))
  })
}
