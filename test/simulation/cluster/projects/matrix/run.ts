import { DataPath, withDataPath } from '../../model/data-path.js'
import { execute } from '../../run.js'
import type { Plan } from './plan.js'
import { violationsOf } from './rules.js'
import { Site } from './site.js'

/**
 * Deploys the releases of a plan, each over a good one. Returns the first violation as "CHECK: MESSAGE", or "".
 * The output of the deploy follows on further lines.
 */
export async function runPlan(plan: Plan, trace?: (line: string) => void): Promise<string> {
  const { seed, hosts, layout, extras, gatewayDelayMs, releases } = plan
  let violation = ''
  const { violations } = await execute({ seed, hosts, trace, wrapExecutor: withDataPath }, async (sim) => {
    for (const proxy of sim.state(DataPath).proxies.values()) proxy.applyMs = gatewayDelayMs
    const site = new Site(sim, plan)
    await site.create()
    for (const release of releases) {
      const cell = await site.measure(release)
      const found = [...violationsOf(cell)]
      if (found.length > 0) {
        violation = `${found.join('; ')} (${[layout, ...extras, release.kind].join(', ')})\n${cell.output}`
        return
      }
      // The limits of a deploy depend on the last start, and on an automatic rollback just before it.
      const needsGoodRelease = ['slow-good', 'page-removed', 'post-500'].includes(release.kind)
      if (needsGoodRelease && release !== releases.at(-1)) await site.deployGoodRelease()
    }
  })
  return violations[0] ? `${violations[0].check}: ${violations[0].message}` : violation
}
