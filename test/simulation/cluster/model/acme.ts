import type { Dispatcher } from 'undici'
import { healthIdOf } from '../../../../src/manager/gateway/reachability.js'
import type { ManagerIo } from '../../../../src/manager/io.js'
import { FakeCa } from '../../../manager/gateway/fake-ca.js'
import { FakeLego } from '../../../manager/gateway/fake-lego.js'
import type { Daemon } from './daemon.js'

/** The CA behind every ACME URL. Every domain points to the manager that asks. */
export class AcmeServer {
  /** The names of hosts. */
  readonly withoutLego = new Set<string>()
  #ca: FakeCa | null = null

  get issued(): number {
    return this.#ca?.issued ?? 0
  }

  accessFrom({ host, process }: Daemon): ManagerIo['acme'] {
    const { sim, address, nodeId } = host
    const ca = (): FakeCa => (this.#ca ??= new FakeCa(sim.clock))
    const serve = async (
      { path, method, headers, body }: Dispatcher.DispatchOptions,
      handler: Dispatcher.DispatchHandler,
    ) => {
      await process.sleep(200)
      if (!sim.reaches(host, 'CA')) return handler.onError!(new Error('connection refused'))
      const reply = (await ca().respond(
        { url: path, method, headers: headers as Record<string, string> },
        String(body),
      ))!
      await process.sleep(200)
      const rawHeaders = Object.entries(reply.headers)
        .flat()
        .map((text) => Buffer.from(text))
      handler.onHeaders!(reply.status, rawHeaders, () => {}, '')
      handler.onData!(Buffer.from(reply.body))
      handler.onComplete!([])
    }
    const agent = { dispatch: serve, close: async () => {}, destroy: async () => {} }
    const solver = new FakeLego(ca)
    solver.isInstalled = () => !this.withoutLego.has(host.name)
    solver.propagate = (signal) => process.sleep(2000, signal)
    return {
      solver,
      createAgent: () => agent as unknown as Dispatcher,
      probe: async () => ({ dnsError: '', addresses: [{ address, healthId: healthIdOf(nodeId), error: '' }] }),
    }
  }
}
