import type { Clock } from '../../common/index.js'
import { isAlive, sendSignal } from './processes.js'
import { listRunDirs, RunDir } from './run-dir.js'

const SIGTERM = 15
/** Upper bound, in ms, for containers whose stop timeout is longer than a package removal can wait. */
const SHIMS_TIMEOUT_MS = 90_000
const POLL_INTERVAL_MS = 20

/**
 * Makes the shims below `root` stop their containers, in parallel, each with its own stop signal and timeout. Resolves
 * with their number when all have exited. For use without a daemon.
 */
export async function stopShims(root: string, clock: Clock): Promise<number> {
  const states = await Promise.all((await listRunDirs(root)).map((id) => new RunDir(root, id).state()))
  const shims: { readonly pid: number; readonly ticks: number }[] = []
  for (const state of states)
    if (state && (await isAlive(state.shimPid, state.shimStartTicks)) && sendSignal(state.shimPid, SIGTERM))
      shims.push({ pid: state.shimPid, ticks: state.shimStartTicks })
  const deadline = clock.monotonic() + SHIMS_TIMEOUT_MS
  for (const { pid, ticks } of shims)
    while (clock.monotonic() < deadline && (await isAlive(pid, ticks))) await clock.sleep(POLL_INTERVAL_MS)
  return shims.length
}
