import type { Dispatcher } from 'undici'
import { healthIdOf } from '../../../../src/manager/gateway/reachability.js'
import type { ManagerIo } from '../../../../src/manager/io.js'
import { FakeCa } from '../../../manager/gateway/fake-ca.js'
import type { Daemon } from './daemon.js'

/** The CA behind every ACME URL. Every domain points to the manager that asks. */
export class AcmeServer {
  #ca: FakeCa | null = null

  accessFrom({ host, process }: Daemon): ManagerIo['acme'] {
    const { sim, address, nodeId } = host
    const serve = async (
      { path, method, headers, body }: Dispatcher.DispatchOptions,
      handler: Dispatcher.DispatchHandler,
    ) => {
      await process.sleep(200)
      if (!sim.reaches(host, 'CA')) return handler.onError!(new Error('connection refused'))
      this.#ca ??= new FakeCa(sim.clock)
      const reply = (await this.#ca.respond(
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
    return {
      createAgent: () => agent as unknown as Dispatcher,
      probe: async () => ({ dnsError: '', addresses: [{ address, healthId: healthIdOf(nodeId), error: '' }] }),
    }
  }
}
