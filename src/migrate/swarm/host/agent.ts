// `HostOperations` over the standard input and output of `shoal migrate swarm agent`, a JSON object a line.
import type { ChildProcessWithoutNullStreams } from 'node:child_process'
import { createInterface } from 'node:readline'
import type { Readable, Writable } from 'node:stream'
import { unavailable } from '../../../common/errors.js'
import { parseJson, stringifyJson } from '../../../common/exact-json.js'
import type { HostOperations } from '../contract.js'
import type { HostSession } from './operations.js'

interface Request {
  readonly id: number
  readonly operation: keyof HostOperations
  readonly args: readonly unknown[]
}

interface Response {
  readonly id: number
  readonly result?: unknown
  readonly error?: string
}

/** Login scripts may write to standard output too. */
const RESPONSE_MARK = 'shoal-migrate: '
const STDERR_CHARACTERS_MAX = 4096

/** Serves requests until the input ends. The caller then exits, as if it were killed: every operation can be repeated. */
export async function serveAgent(session: HostSession, input: Readable, output: Writable): Promise<void> {
  const respond = (response: Response): void => void output.write(`\n${RESPONSE_MARK}${stringifyJson(response)}\n`)
  output.on('error', () => {}) // the input ends too
  for await (const line of createInterface({ input })) {
    const { id, operation, args } = parseJson(line) as Request
    const call = session.operations[operation] as (...all: unknown[]) => Promise<unknown>
    call(...args).then(
      (result) => respond({ id, result }),
      (caught: Error) => respond({ id, error: caught.message }),
    )
  }
  await session.close()
}

/** The operations of another host. `start` runs its agent, at the first call. */
export function remoteSession(start: () => ChildProcessWithoutNullStreams): HostSession {
  const pending = new Map<number, (response: Response) => void>()
  let agent: { readonly child: ChildProcessWithoutNullStreams; readonly ended: Promise<string> } | null = null
  let lastId = 0

  const connect = (): NonNullable<typeof agent> => {
    const child = start()
    let stderr = ''
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      stderr = (stderr + text).slice(-STDERR_CHARACTERS_MAX)
    })
    child.stdin.on('error', () => {}) // its exit is reported
    createInterface({ input: child.stdout }).on('line', (line) => {
      if (!line.startsWith(RESPONSE_MARK) || !line.endsWith('}')) return
      const response = parseJson(line.slice(RESPONSE_MARK.length)) as Response
      pending.get(response.id)?.(response)
    })
    const ended = new Promise<string>((resolve) => {
      child.on('error', (caught) => resolve(caught.message))
      child.on('close', (status) => resolve(stderr.trim().split('\n').at(-1) || `ssh exited with status ${status}`))
    })
    return { child, ended }
  }

  const call =
    (operation: keyof HostOperations) =>
    async (...args: unknown[]): Promise<never> => {
      agent ??= connect()
      const { child, ended } = agent
      const id = ++lastId
      const response = await new Promise<Response>((resolve) => {
        pending.set(id, resolve)
        void ended.then((reason) => resolve({ id, error: `no connection to the host: ${reason}` }))
        child.stdin.write(`${stringifyJson({ id, operation, args } satisfies Request)}\n`)
      })
      pending.delete(id)
      if (response.error !== undefined) throw unavailable('hostFailed', response.error)
      return response.result as never
    }

  return {
    operations: {
      request: call('request'),
      configureShoal: call('configureShoal'),
      answerUdp: call('answerUdp'),
      probeUdp: call('probeUdp'),
      probeTcp: call('probeTcp'),
      importImages: call('importImages'),
      precopyVolume: call('precopyVolume'),
      finishVolume: call('finishVolume'),
      isDockerRunning: call('isDockerRunning'),
      checkDocker: call('checkDocker'),
      stopDocker: call('stopDocker'),
      replaceDocker: call('replaceDocker'),
      startDocker: call('startDocker'),
      saveShoalState: call('saveShoalState'),
    },
    async close() {
      agent?.child.stdin.end()
      await agent?.ended
    },
  }
}
