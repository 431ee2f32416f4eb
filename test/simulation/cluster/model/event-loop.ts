// Runs virtual time, and replaces the parts of Node.js that would make two runs differ. Ids and keys are replaced here, so
// that the daemon has no way to make them predictable.
import crypto from 'node:crypto'
import { syncBuiltinESMExports } from 'node:module'
import { Transform } from 'node:stream'
import timers from 'node:timers/promises'
import zlib from 'node:zlib'
import type { Clock, Rng } from '../../../../src/common/index.js'
import type { VirtualTime } from '../../virtual-time.js'
import { trackHttpParsers } from './http-parsers.js'
import type { Replace } from './node-fs.js'

interface Modules {
  readonly time: VirtualTime
  readonly clock: Clock
  readonly rng: Rng
  /** Replaces the functions for files and programs. */
  readonly replaceIo: (replace: Replace) => void
  readonly isDone: () => boolean
  /** Gets what would have ended a daemon. */
  readonly onCrash: (error: unknown) => void
}

const { nextTick } = process
const realSetImmediate = setImmediate
const RESOLVED = Promise.resolve()
const SUBTLE_METHODS = ['sign', 'verify', 'digest', 'importKey', 'exportKey', 'generateKey']
let isRunning = false
/** The work outside the simulation that virtual time waits for. */
const realCalls: (() => Promise<unknown>)[] = []

/** Does work that needs the machine, such as an import, while virtual time stands still. Calls end in the order in which they were made. */
export const whilePaused = <T>(work: () => Promise<T>): Promise<T> =>
  new Promise((resolve, reject) => realCalls.push(() => work().then(resolve, reject)))

/** Runs one event after the other. Before the next one, all promises, streams and Web Crypto calls go as far as they can. */
export async function runEventLoop({ time, clock, rng, replaceIo, isDone, onCrash }: Modules): Promise<void> {
  if (isRunning) throw new Error('a process can run only one simulation at a time: use test.serial')
  isRunning = true
  realCalls.length = 0
  const undo: (() => void)[] = []
  const replace: Replace = (object, name, wrap) => {
    const [real, own] = [Reflect.get(object, name), Object.getOwnPropertyDescriptor(object, name)]
    Object.defineProperty(object, name, { value: wrap(real.bind(object)), configurable: true, writable: true })
    undo.push(() => (own ? Object.defineProperty(object, name, own) : Reflect.deleteProperty(object, name)))
  }
  let hasTicks = false
  replace(process, 'nextTick', (real) => (...args) => {
    hasTicks = true
    real(...args)
  })
  // The thread pool finishes these in any order. Their callers continue in the order of the calls.
  for (const name of SUBTLE_METHODS)
    replace(
      crypto.webcrypto.subtle,
      name,
      (real) =>
        (...args) =>
          whilePaused(() => real(...args)),
    )
  replace(crypto, 'randomBytes', () => (size: number) => Buffer.alloc(size).map(() => rng.random() * 256))
  replace(
    crypto,
    'randomUUID',
    () => () =>
      crypto
        .randomBytes(16)
        .toString('hex')
        .replace(/(.{8})(.{4}).(...).(...)/, '$1-$2-4$3-8$4-'),
  )
  replace(Date, 'now', () => () => clock.now())
  replace(AbortSignal, 'timeout', () => (ms: number) => {
    const abort = new AbortController()
    clock.after(ms, () => abort.abort(new DOMException('timed out', 'TimeoutError')))
    return abort.signal
  })
  const immediates: (() => void)[] = []
  replace(
    globalThis,
    'setImmediate',
    () =>
      (fn, ...args) =>
        void immediates.push(() => fn(...args)),
  )
  replace(timers, 'setImmediate', () => (value) => new Promise((resolve) => immediates.push(() => resolve(value))))
  replace(zlib, 'createGzip', () => (options) => wholeInput((input) => zlib.gzipSync(input, options)))
  replace(zlib, 'createGunzip', () => (options) => wholeInput((input) => zlib.gunzipSync(input, options)))
  replaceIo(replace)
  undo.push(trackHttpParsers())
  syncBuiltinESMExports()
  process.on('unhandledRejection', onCrash).on('uncaughtException', onCrash)

  await new Promise((resolve) => {
    // A tick that a promise has queued runs when no promise can continue.
    const queue = (): void => nextTick(turn)
    const turn = (): unknown => {
      if (hasTicks) hasTicks = false
      else if (realCalls.length > 0) return realCalls.shift()!().then(queue)
      else if (isDone()) return realSetImmediate(resolve)
      else
        try {
          if (immediates.length > 0) immediates.shift()!()
          else time.runNext(Number.POSITIVE_INFINITY)
        } catch (error) {
          onCrash(error)
        }
      return RESOLVED.then(queue)
    }
    queue()
  })

  process.off('unhandledRejection', onCrash).off('uncaughtException', onCrash)
  for (const restore of undo.reverse()) restore()
  syncBuiltinESMExports()
  isRunning = false
}

/** A stream that converts its input when that has ended, so that it needs no thread. */
function wholeInput(convert: (input: Buffer) => Buffer): Transform {
  const chunks: Buffer[] = []
  return new Transform({
    transform(chunk, _, done) {
      chunks.push(chunk)
      done()
    },
    flush(done) {
      try {
        this.push(convert(Buffer.concat(chunks)))
      } catch (error) {
        return done(error as Error)
      }
      done()
    },
  })
}
