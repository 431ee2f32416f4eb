import { pick } from '../../../integration/operations/generator.js'
import { DOMAIN_ACTIONS } from '../../../integration/operations/shared/actions.js'
import type { DomainDriver } from '../../../integration/operations/shared/driver.js'
import { DIRECTORY } from '../../../manager/gateway/fake-ca.js'
import { annotations, createService, updateService } from '../commands.js'
import type { StepContext, Workload } from '../contract.js'
import { sharedActions } from '../driver.js'

const DOMAINS = ['www.example.com', 'blog.example.com']
const labels = (domain: string) => ({ 'shoal.domain': `${domain}:80` })

const domainDriver = ({ sim }: StepContext): DomainDriver => ({
  names: DOMAINS,
  renew: (name) => sim.call(({ features }) => features.gateway.renew(name)),
  async certificate(name) {
    const domain = sim.view().get('domain', name)
    return domain?.routes.length && !domain.failure ? JSON.stringify(domain.certificate) : null
  },
})

export const gateway: Workload = {
  features: ['gateway'],
  async setUp(sim) {
    await sim.call(({ features }) => features.gateway.enable((spec) => ({ ...spec, acmeDirectory: DIRECTORY }), ''))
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
          if (isWanted && !domain?.certificate && !domain?.failure)
            fail(`${name} has neither a certificate nor an error`)
        }
      },
    },
  ],
  explains: (sim, { kind }) => kind === 'certificate_failed' && sim.hadFault(),
}
