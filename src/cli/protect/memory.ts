// Translates `shoal protect --limit-memory` into overrides of services. Pure.
import { binarySize, parseSize } from '../../common/size.js'
import type { Project, Service } from '../../compose/index.js'
import { checkFlag } from '../deploy/check-flag.js'
import { requireService } from './services.js'
import type { LabelEdit } from './shoal-file.js'

/** The engine refuses a lower limit. */
const LIMIT_BYTES_MIN = 6 * 2 ** 20

/** Returns the edits of the file, and the lines of the summary. @throws Exit for a limit that a deploy would refuse */
export function memoryChanges(
  project: Project,
  flags: readonly string[] = [],
): { readonly edits: readonly LabelEdit[]; readonly lines: readonly string[] } {
  const given = new Set<string>()
  const changes = flags.map((flag) =>
    checkFlag('--limit-memory', flag, () => {
      const [name = '', text = ''] = flag.split(/=(.*)/s).map((part) => part.trim())
      if (text === '') throw new Error('give SERVICE=SIZE, such as web=1G')
      const service = requireService(project, name)
      if (given.has(name)) throw new Error(`${name} has one limit: give it once`)
      given.add(name)
      const isRemoved = text.toLowerCase() === 'none'
      const bytes = isRemoved ? 0 : limitBytes(service, text)
      const limits = service.deploy?.resources?.limits
      // Compose refuses `limits` beside the older keys such as `cpus`, unless they agree.
      const keys = [
        ...(limits ? [{ path: ['services', name, 'deploy', 'resources', 'limits'], label: 'memory' }] : []),
        ...(!limits || service.mem_limit ? [{ path: ['services', name], label: 'mem_limit' }] : []),
      ]
      const isChanged = bytes !== Number(limits?.memory || service.mem_limit || 0)
      return {
        edits: isChanged ? keys.map((key) => ({ ...key, value: isRemoved ? null : text })) : [],
        line: `Memory:   ${isRemoved ? `${name} has no limit` : `a task of ${name} is killed above ${binarySize(bytes)}`}`,
      }
    }),
  )
  return { edits: changes.flatMap(({ edits }) => edits), lines: changes.map(({ line }) => line) }
}

function limitBytes(service: Service, text: string): number {
  const bytes = parseSize(text) ?? 0
  if (bytes < LIMIT_BYTES_MIN) throw new Error('give a size of at least 6M, such as 512M or 2G, or "none"')
  const reserved = Number(service.deploy?.resources?.reservations?.memory || service.mem_reservation || 0)
  if (bytes < reserved) throw new Error(`the service reserves ${binarySize(reserved)}: give at least that`)
  const withSwap = Number(service.memswap_limit ?? 0)
  if (withSwap > 0 && bytes > withSwap)
    throw new Error(`its memswap_limit is ${binarySize(withSwap)}: give at most that`)
  return bytes
}
