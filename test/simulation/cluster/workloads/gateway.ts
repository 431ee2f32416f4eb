import { DnsSpec, SecretSpec } from '#proto'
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
  ],
  checks: [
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
  explains: (sim, { kind }) => kind === 'certificate_failed' && sim.hadFault(),
}
