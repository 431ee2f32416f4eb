// Finds the labels of proxies that a project does not run.
import { proxyOfLabel } from '../../common/rules/proxy-labels.js'
import type { Project } from '../project.js'

/** The plan's lines for the services with such labels. */
export function proxyLabelLines({ services }: Project): string[] {
  const programs = Object.entries(services).map(([name, { image = '' }]) => `${name} ${image}`.toLowerCase())
  return Object.entries(services).flatMap(([name, { labels, deploy }]) => {
    const all = { ...labels, ...deploy?.labels }
    const proxies = new Set(Object.keys(all).flatMap((key) => proxyOfLabel(key) ?? []))
    if (all['traefik.enable'] === 'false') proxies.delete('Traefik')
    const remedy = 'shoal.domain' in all ? 'set shoal.domain.* labels' : `run "shoal protect --domain ${name}=NAME"`
    return [...proxies]
      .filter((proxy) => !programs.some((program) => program.includes(proxy.toLowerCase())))
      .map(
        (proxy) =>
          `Labels of ${name}: those for ${proxy} do nothing unless another stack runs ${proxy}. For Shoal's gateway, ${remedy}`,
      )
  })
}
