// What is on disk of an endpoint while it is taken down: a daemon may be killed at any of these steps.
import test from 'ava'
import type { OverlayContext } from '../../../src/overlay/context.js'
import type { Attachment } from '../../../src/overlay/drivers/driver.js'
import { Endpoints, type EndpointsModules } from '../../../src/overlay/sandbox/endpoints.js'
import type { SandboxState } from '../../../src/overlay/sandbox/sandbox-state.js'

async function steps(refusal: Error | null): Promise<{ log: string[]; error: Error | null }> {
  const log: string[] = []
  const driver = {
    detach: async () => {
      log.push('link removed')
      if (refusal) throw refusal
    },
  }
  const state = (s: SandboxState): string =>
    s.attachments.map((a) => (a.isUnfinished ? 'unfinished' : 'whole')).join() || 'nothing'
  const endpoints = new Endpoints(
    {} as OverlayContext,
    {
      local: { get: () => ({ id: 'n', driver: 'bridge' }), driver: () => driver, addresses: { release: () => {} } },
      cluster: {},
      releases: { release: async () => {} },
      save: async (s: SandboxState) => void log.push(`on disk: ${state(s)}`),
      changed: () => {},
    } as unknown as EndpointsModules,
  )
  const record = { networkId: 'n', endpointId: 'e', ipv4Address: '10.0.0.2', ipv6Address: '' }
  const attachment = { driver: 'bridge', hostLink: 'veth0', record } as unknown as Attachment
  const live = { netns: '/ns', attachments: [attachment] } as unknown as SandboxState
  const error = await endpoints.detach(live, attachment).then(
    () => null,
    (e: Error) => e,
  )
  return { log, error }
}

test('an endpoint is known as unfinished before its link goes, so that the next start finishes it', async (t) => {
  t.deepEqual(await steps(null), { log: ['on disk: unfinished', 'link removed', 'on disk: nothing'], error: null })
})

test('one that cannot be taken down stays what it was', async (t) => {
  const refusal = new Error('the plugin does not let go')
  t.deepEqual(await steps(refusal), {
    log: ['on disk: unfinished', 'link removed', 'on disk: whole'],
    error: refusal,
  })
})
