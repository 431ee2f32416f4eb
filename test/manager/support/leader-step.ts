// Runs one step of the leader's work on the state of a table's row, with nodes that answer from memory.
import { createServer } from 'node:http'
import { type Duplex, PassThrough } from 'node:stream'
import { text } from 'node:stream/consumers'
import { duplexOf } from '../../../src/common/duplex.js'
import { nullLogger } from '../../../src/common/log.js'
import type { NodeModules } from '../../../src/manager/deploys/projects/nodes.js'
import type { DeploymentModules, StackWriter } from '../../../src/manager/deploys/stacks/contract.js'
import type { Store, Transaction } from '../../../src/manager/store/index.js'
import { FakeClock } from './fake-clock.js'
import { NOW } from './state.js'

export interface NodeCall {
  readonly nodeId: string
  /** The path below /shoal/node/, with its query. */
  readonly path: string
  /** Null for a GET. */
  readonly body: Record<string, unknown> | null
}

interface Step {
  readonly modules: DeploymentModules & NodeModules
  readonly signal: AbortSignal
}

/**
 * Runs `step` until it ends or first sleeps. The services and resources that it removes are added to `events`.
 * `answer` returns a node's response; if it is null, no node can be reached. Returns whether the step has slept.
 */
export async function runStep(
  tx: Transaction,
  { events, answer }: { readonly events: string[]; readonly answer: ((call: NodeCall) => object) | null },
  step: (step: Step) => Promise<void>,
): Promise<boolean> {
  const abort = new AbortController()
  const clock = new FakeClock(NOW)
  clock.sleep = async (): Promise<void> => {
    abort.abort()
    throw abort.signal.reason
  }
  const store: Pick<Store, 'view' | 'now' | 'update' | 'batch'> = {
    view: () => tx,
    now: () => tx.now,
    update: async (write) => write(tx),
    batch: async (writes) => {
      for (const write of writes) write(tx)
      return writes.map(() => null)
    },
  }
  const writer: Pick<StackWriter, 'removeService' | 'remove'> = {
    removeService: (_, service) => {
      events.push(`remove service ${service.id}`)
      tx.update('service', { ...service, pendingDelete: true })
    },
    remove: async (kind, id) => void events.push(`remove ${kind} ${id}`),
  }
  const connectToNode = async (nodeId: string): Promise<Duplex> => {
    if (!answer) throw new Error('the node did not answer')
    const [up, down] = [new PassThrough(), new PassThrough()]
    const server = createServer(async (request, response) => {
      const sent = await text(request)
      const body = request.method === 'GET' ? null : (JSON.parse(sent) as NodeCall['body'])
      response.end(JSON.stringify(answer({ nodeId, path: request.url!.replace('/shoal/node/', ''), body })))
    })
    server.emit('connection', duplexOf({ readable: up, writable: down }))
    // Such a stream emits an error when the client closes it.
    return duplexOf({ readable: down, writable: up }).on('error', () => {})
  }
  const modules = { store: store as Store, writer: writer as StackWriter, clock, logger: nullLogger, connectToNode }
  await step({ modules, signal: abort.signal }).catch((error: unknown) => {
    if (!abort.signal.aborted) throw error
  })
  return abort.signal.aborted
}
