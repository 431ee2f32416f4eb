import { isDeepStrictEqual } from 'node:util'
import { DnsSpec, SecretSpec } from '#proto'
import { STACK_LABEL } from '../../../../src/common/index.js'
import { pick } from '../../../integration/operations/generator.js'
import { DOMAIN_ACTIONS } from '../../../integration/operations/shared/actions.js'
import type { DomainDriver } from '../../../integration/operations/shared/driver.js'
import { DIRECTORY } from '../../../manager/gateway/fake-ca.js'
import { annotations, create, createService, updateService } from '../commands.js'
import type { StepContext, Workload } from '../contract.js'
import { sharedActions } from '../driver.js'
import type { Simulation } from '../simulation.js'

export const WILDCARD = '*.preview.example.com'
const DOMAINS = ['www.example.com', 'blog.example.com', 'pr-1.preview.example.com']
const DNS = DnsSpec.create({ provider: 'fake', credentialsSecret: 'dns', domains: [WILDCARD] })
const labels = (domain: string) => ({ 'shoal.domain': `${domain}:80` })

const KIOSK_DOMAIN = 'kiosk.example.com'

const failureOf = (sim: Simulation, name: string) =>
  sim.view().get('domain', sim.view().get('domain', name)?.wildcard || name)?.failure

export function createDnsSecret(sim: Simulation): Promise<unknown> {
  const secret = SecretSpec.create({ annotations: annotations('dns'), data: Buffer.from('API_TOKEN=first-token') })
  return create(sim, { secret })
}

export const enableGateway = (sim: Simulation): Promise<unknown> =>
  sim.call(({ features }) => features.gateway.enable((spec) => ({ ...spec, acmeDirectory: DIRECTORY, dns: DNS }), ''))

const domainDriver = ({ sim }: StepContext): DomainDriver => ({
  names: DOMAINS,
  renew: (name) => sim.call(({ features }) => features.gateway.renew(name)),
  async certificate(name) {
    const domain = sim.view().get('domain', name)
    return domain?.routes.length && !failureOf(sim, name) ? JSON.stringify(domain.certificate) : null
  },
})

export const gateway: Workload = {
  features: ['gateway'],
  async setUp(sim) {
    await createDnsSecret(sim)
    await enableGateway(sim)
    await createService(sim, 'site', { labels: labels(DOMAINS[0]!) })
    await sim.until('the domain has a certificate', () => sim.view().get('domain', DOMAINS[0]!)?.certificate, 120_000)
  },
  actions: [
    ...sharedActions(DOMAIN_ACTIONS, (context) => ({ domains: domainDriver(context) })),
    {
      name: 'change domain',
      run: ({ sim, rng }) =>
        updateService(sim, 'site', (spec) => ({
          ...spec,
          annotations: annotations('site', labels(pick(rng, DOMAINS))),
        })),
    },
    {
      name: 'switch maintenance mode',
      async run({ sim, rng }) {
        const own = { ...labels(KIOSK_DOMAIN), 'shoal.domain.tls': 'none', [STACK_LABEL]: 'kiosk' }
        if (!sim.service('kiosk_web')) await createService(sim, 'kiosk_web', { labels: own })
        const request = { stack: 'kiosk', enabled: rng.random() < 0.6, allow: pick(rng, [[], ['192.0.2.1']]) }
        await sim.call(({ features }) => features.gateway.setMaintenance(request))
      },
    },
  ],
  checks: [
    {
      name: 'maintenance mode',
      end(sim, fail) {
        const [stored = null] = sim.view().cluster()!.gateway!.maintenance
        const [route] = sim.view().get('domain', KIOSK_DOMAIN)?.routes ?? []
        if (route && !isDeepStrictEqual(route.options?.maintenance ?? null, stored))
          fail(`${KIOSK_DOMAIN} does not have the maintenance mode of its stack`)
      },
    },
    {
      name: 'domains',
      end(sim, fail) {
        const { id, spec } = sim.service('site')!
        for (const name of DOMAINS) {
          const domain = sim.view().get('domain', name)
          const isWanted = spec!.annotations!.labels['shoal.domain']!.startsWith(name)
          if (isWanted !== !!domain?.routes.some((route) => route.serviceId === id))
            fail(`${name} has the wrong routes`)
          if (isWanted && !domain?.certificate && !failureOf(sim, name))
            fail(`${name} has neither a certificate nor an error`)
        }
      },
    },
  ],
  explains: (sim, { kind }) => kind === 'stack_in_maintenance' || (kind === 'certificate_failed' && sim.hadFault()),
}
