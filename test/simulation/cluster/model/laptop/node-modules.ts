// The modules of Node.js as one command sees them: with its working directory, its laptop's files and its connections.
import { type SpawnSyncOptions, spawnSync } from 'node:child_process'
import type { ClientRequest, IncomingMessage, RequestOptions } from 'node:http'
import { createRequire } from 'node:module'
import { isAbsolute, relative, resolve } from 'node:path'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { parseJson, stringifyJson } from '../../../../../src/common/index.js'
import { isWithin } from '../../../../../src/common/rules/mount-paths.js'
import { partialModel, unmodelled } from '../unmodelled.js'
import type { Command } from './command.js'
import { SHARED_PACKAGES } from './command-bundle.js'
import { connectToDaemon, SimulatedSocket, socketError } from './connection.js'
import { olderClientFilters } from './older-client.js'

type Module = Record<string, unknown>
type Call = (...args: unknown[]) => unknown

const uncachedRequire = createRequire(import.meta.url)
const modules = new Map<string, ReturnType<typeof uncachedRequire>>()
/** Loads a module as `require` does, without the search for its file at each call. */
const nodeRequire = (name: string) => modules.get(name) ?? modules.set(name, uncachedRequire(name)).get(name)
/** Modules that have no effect outside the process, or that the event loop has made repeatable. */
const UNCHANGED = /^(buffer|crypto|events|readline|stream(\/.*)?|string_decoder|url|util|zlib)$/
/** The functions of node:fs that change no file. */
const READS =
  /^(access|close|createReadStream|exists|[fl]?stat(fs)?|opendir|read(dir|File|link)?|realpath|native)(Sync)?$/
/** The positions of the paths among a function's arguments, unless that is only the first. */
const PATH_ARGUMENTS: Record<string, number[]> = {
  copyFile: [0, 1],
  cp: [0, 1],
  link: [0, 1],
  rename: [0, 1],
  symlink: [1],
}

/** The command's `require`. */
export function requireFor(command: Command): (name: string) => unknown {
  const loaded = new Map<string, unknown>()
  return (given) => {
    const name = given.replace(/^node:/, '')
    if (!loaded.has(name)) loaded.set(name, load(command, name))
    return loaded.get(name)
  }
}

function load(command: Command, name: string): unknown {
  const { laptop, options, process } = command
  const { sim } = laptop
  const changed = (functions: Module): unknown => Object.setPrototypeOf(functions, nodeRequire(name))
  switch (name) {
    case 'process':
      return command.nodeProcess
    case 'fs':
    case 'fs/promises':
      return laptopFs(command, nodeRequire(name))
    case 'path': {
      const fromCwd = (...paths: string[]): string => resolve(options.cwd, ...paths)
      return changed({ resolve: fromCwd, relative: (from: string, to: string) => relative(fromCwd(from), fromCwd(to)) })
    }
    case 'os':
      return changed({ homedir: () => laptop.home, hostname: () => laptop.name, tmpdir: () => laptop.pathOf('/tmp') })
    case 'child_process':
      return partialModel(sim, `the command's ${name}`, { spawnSync: runGit })
    case 'timers':
      return changed({ ...command.timers })
    case 'timers/promises':
      return changed({
        setTimeout: (ms: number, value: unknown, o: { signal?: AbortSignal } = {}) => sleep(ms, value, o),
      })
    case 'net':
      return changed({ connect, createConnection: connect, createServer: () => unmodelled(sim, 'net.createServer') })
    case 'http':
      return changed({ request: requestFor(command), createServer: () => unmodelled(sim, 'http.createServer') })
    default:
      return UNCHANGED.test(name) || SHARED_PACKAGES.includes(name)
        ? nodeRequire(name)
        : partialModel(sim, `the command's ${name}`, {})
  }

  function sleep(ms: number, value: unknown, { signal }: { signal?: AbortSignal }): Promise<unknown> {
    const aborted = (cause: unknown) => Object.assign(new Error('The operation was aborted', { cause }), ABORT_ERROR)
    return process.sleep(ms, signal).then(
      () => value,
      (cause) => Promise.reject(aborted(cause)),
    )
  }

  /** Runs the real git in the directory that has the same files as the checkout. */
  function runGit(program: string, args: readonly string[], given: SpawnSyncOptions): unknown {
    const cwd = String(given.cwd)
    const found = [...laptop.repositories].find(([directory]) => isWithin(cwd, directory))
    if (program !== 'git' || !found) return unmodelled(sim, `running ${program} in ${cwd}`)
    return spawnSync(program, args, { ...given, cwd: found[1] + cwd.slice(found[0].length) })
  }

  function connect({ host: hostname }: { host?: string }): unknown {
    const host = sim.hosts.find(({ name, address }) => hostname === name || hostname === address)
    if (host) return connectToDaemon(process, host, options.user)
    // The laptop has no daemon of its own, and no other name resolves.
    const socket = new SimulatedSocket()
    process.after(0, () => socket.destroy(socketError(hostname ? 'ENOTFOUND' : 'ENOENT', 'connect')))
    return socket
  }
}

const ABORT_ERROR = { name: 'AbortError', code: 'ABORT_ERR' }

/** Wraps node:fs or node:fs/promises. Once the command has exited, its writes have no effect. */
function laptopFs(command: Command, module: Module): Module {
  const { laptop, options, process } = command
  const pathOf = (given: unknown): unknown => {
    if (given === 0) return unmodelled(laptop.sim, 'reading standard input as a file')
    if (typeof given !== 'string' && !Buffer.isBuffer(given)) return given
    const path = String(given)
    return path === '' ? path : laptop.pathOf(isAbsolute(path) ? path : `${options.cwd}/${path}`)
  }
  const wrap = (object: Module, name: string): Call => {
    const positions = PATH_ARGUMENTS[name.replace(/Sync$/, '')] ?? [0]
    return (...args) => {
      if (!process.isAlive && !READS.test(name)) return name.endsWith('Sync') ? undefined : new Promise(() => {})
      return (object[name] as Call)(...args.map((arg, i) => (positions.includes(i) ? pathOf(arg) : arg)))
    }
  }
  const wrapped: Module = {}
  return new Proxy(module, {
    get(_, name: string) {
      const value = module[name]
      if (name === 'promises') return laptopFs(command, value as Module)
      if (typeof value !== 'function' || /^[A-Z]/.test(name)) return value
      wrapped[name] ??= Object.assign(
        wrap(module, name),
        'native' in value && { native: wrap(value as never, 'native') },
      )
      return wrapped[name]
    },
  })
}

/** Wraps `http.request`, so that it reports each request, and drops the fields that an older client does not know. */
function requestFor({ options: { onRequest, apiVersion }, process, laptop }: Command) {
  return (options: RequestOptions, onResponse?: (response: Readable) => void): ClientRequest => {
    if (!options.agent && !options.createConnection) unmodelled(laptop.sim, `a request to ${options.host}`)
    const route = `${options.method ?? 'GET'} ${options.path!.replace(/^\/v[\d.]+|\?.*/g, '')}`
    const delay = process.isAlive && onRequest?.(route)
    const filters = apiVersion ? olderClientFilters(route, apiVersion) : {}
    const filtered = (json: string, filter: (json: unknown) => unknown): string =>
      stringifyJson(filter(parseJson(json)))
    // With SHOAL_API_VERSION, the command would refuse values of later versions, which an older client passes on.
    const path = apiVersion ? options.path!.replace(/^\/v[\d.]+/, `/v${apiVersion}`) : options.path
    const request: ClientRequest = nodeRequire('http').request({ ...options, path }, (response: IncomingMessage) => {
      const { statusCode, headers } = response
      if (!filters.response || statusCode !== 200) return onResponse?.(response)
      const body = async function* () {
        yield Buffer.from(filtered(await text(response), filters.response!))
      }
      onResponse?.(Object.assign(Readable.from(body()), { statusCode, headers }))
    })
    const end = request.end.bind(request)
    if (filters.request) request.end = ((json: string) => end(filtered(json, filters.request!))) as typeof request.end
    if (delay instanceof Promise) {
      const send = request.end.bind(request)
      request.end = ((body: string) => {
        void delay.then(() => process.isAlive && send(body))
        return request
      }) as typeof request.end
    }
    // Nothing is sent after the exit, also on a connection that is open.
    if (!process.isAlive) request.on('error', () => {}).destroy()
    return request
  }
}
