// Translates `shoal protect --check-path` and `--max-error-rate` into labels. Pure.
import { CHECK_LABEL } from '../../common/rules/domain-labels.js'
import { parseRoute, routesOfCheck } from '../../common/rules/domain-route.js'
import { checkErrorRate, MAX_ERROR_RATE_LABEL } from '../../common/rules/error-rate.js'
import type { Project } from '../../compose/index.js'
import { checkFlag } from '../deploy/check-flag.js'
import type { ProtectFlags } from './changes.js'
import { allServices, requireService } from './services.js'
import type { LabelEdit } from './shoal-file.js'
import type { Protection } from './summary.js'

/** A label of a service with a domain, and its flag, whose values have the form SERVICE=VALUE. */
interface DomainCheck {
  readonly flag: string
  readonly key: keyof ProtectFlags & ('checkPath' | 'maxErrorRate')
  readonly label: string
  readonly example: string
  /** @throws for a value that the managers would refuse */
  readonly validate: (value: string, routes: readonly string[]) => unknown
  readonly line: (service: string, value: string) => string
}

const CHECKS: readonly DomainCheck[] = [
  {
    flag: '--check-path',
    key: 'checkPath',
    label: CHECK_LABEL,
    example: '/health',
    validate: (path, routes) => routesOfCheck(routes.map(parseRoute), path),
    line: (service, path) =>
      `Check:    gateways request ${path} of ${service} every 10 s, and an update has to answer it`,
  },
  {
    flag: '--max-error-rate',
    key: 'maxErrorRate',
    label: MAX_ERROR_RATE_LABEL,
    example: '5%',
    validate: checkErrorRate,
    line: (service, rate) =>
      `Errors:   an update of ${service} waits for its responses, and is rolled back if over ${rate} fail`,
  },
]

/** Returns the edits of the file, and the lines of the summary. A service that loses its last domain loses these labels too. @throws Exit */
export function domainCheckChanges(
  project: Project,
  routes: Protection['routes'],
  flags: ProtectFlags,
): { readonly edits: readonly LabelEdit[]; readonly lines: readonly string[] } {
  const edits: LabelEdit[] = []
  const lines: string[] = []
  for (const check of CHECKS) {
    const { label } = check
    const given = new Map((flags[check.key] ?? []).map((text) => parseFlag(project, routes, check, text)))
    for (const [name, service] of Object.entries(allServices(project))) {
      const current = service.deploy?.labels?.[label] ?? service.labels?.[label] ?? ''
      const value = given.get(name) ?? (routes.get(name)?.length === 0 ? '' : current)
      if (value !== current) edits.push({ path: ['services', name, 'deploy', 'labels'], label, value: value || null })
      if (value !== '' && value !== 'none') lines.push(check.line(name, value))
    }
  }
  return { edits, lines }
}

/** Returns the service and the value of a flag, which is "" for none. @throws Exit */
function parseFlag(project: Project, routes: Protection['routes'], check: DomainCheck, text: string): [string, string] {
  return checkFlag(check.flag, text, () => {
    const [name = '', value = ''] = text.split(/=(.*)/s).map((part) => part.trim())
    if (value === '') throw new Error(`give a service and a value, such as web=${check.example}`)
    requireService(project, name)
    if (value.toLowerCase() === 'none') return [name, '']
    if (!routes.get(name)?.length) throw new Error(`${name} has no domain: add --domain ${name}=NAME`)
    check.validate(value, routes.get(name)!)
    return [name, value]
  })
}
