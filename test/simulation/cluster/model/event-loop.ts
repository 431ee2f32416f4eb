// Runs virtual time, and replaces the parts of Node.js that would make two runs differ. Ids and keys are replaced here, so
// that the daemon has no way to make them predictable.
import crypto from 'node:crypto'
import fs from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import type { Clock, Rng } from '../../../../src/common/index.js'
import type { VirtualTime } from '../../virtual-time.js'
import { type Files, memoryFiles, ROOT } from './files.js'

interface Modules {
  readonly time: VirtualTime
  readonly clock: Clock
  readonly files: Files
  readonly rng: Rng
  readonly isDone: () => boolean
  /** Gets what would have ended a daemon. */
  readonly onCrash: (error: unknown) => void
}

type AnyFunction = (...args: never[]) => unknown

const { nextTick } = process
const RESOLVED = Promise.resolve()
const SUBTLE_METHODS = ['sign', 'verify', 'digest', 'importKey', 'exportKey', 'generateKey']
let isRunning = false

/** Runs one event after the other. Before the next one, all promises, streams and Web Crypto calls go as far as they can. */
export async function runEventLoop({ time, clock, files, rng, isDone, onCrash }: Modules): Promise<void> {
  if (isRunning) throw new Error('a process can run only one simulation at a time: use test.serial')
  isRunning = true
  const undo: (() => void)[] = []
  const replace = (object: object, name: string, wrap: (real: AnyFunction) => AnyFunction): void => {
    const real = Reflect.get(object, name)
    Reflect.set(object, name, wrap(real.bind(object)))
    undo.push(() => Reflect.set(object, name, real))
  }
  let hasTicks = false
  replace(process, 'nextTick', (real) => (...args) => {
    hasTicks = true
    real(...args)
  })
  // The thread pool finishes these in any order. Their callers continue in the order of the calls.
  const cryptoCalls: (() => Promise<unknown>)[] = []
  for (const name of SUBTLE_METHODS)
    replace(
      crypto.webcrypto.subtle,
      name,
      (real) =>
        (...args) =>
          new Promise((resolve, reject) =>
            cryptoCalls.push(() => (real(...args) as Promise<unknown>).then(resolve, reject)),
          ),
    )
  replace(crypto, 'randomBytes', () => (size: number) => Buffer.alloc(size).map(() => rng.random() * 256))
  replace(Date, 'now', () => () => clock.now())
  replace(AbortSignal, 'timeout', () => (ms: number) => {
    const abort = new AbortController()
    clock.after(ms, () => abort.abort(new DOMException('timed out', 'TimeoutError')))
    return abort.signal
  })
  for (const [name, simulated] of Object.entries(memoryFiles(files, clock)))
    replace(
      fs,
      name,
      (real) =>
        (path, ...rest) =>
          (String(path).startsWith(ROOT) ? simulated : real)(path, ...rest),
    )
  syncBuiltinESMExports()
  process.on('unhandledRejection', onCrash).on('uncaughtException', onCrash)

  await new Promise((resolve) => {
    // A tick that a promise has queued runs when no promise can continue.
    const queue = (): void => nextTick(turn)
    const turn = (): unknown => {
      if (hasTicks) hasTicks = false
      else if (cryptoCalls.length > 0) return cryptoCalls.shift()!().then(queue)
      else if (isDone()) return setImmediate(resolve)
      else
        try {
          time.runNext(Number.POSITIVE_INFINITY)
        } catch (error) {
          onCrash(error)
        }
      return RESOLVED.then(queue)
    }
    queue()
  })

  process.off('unhandledRejection', onCrash).off('uncaughtException', onCrash)
  for (const restore of undo) restore()
  syncBuiltinESMExports()
  isRunning = false
}
