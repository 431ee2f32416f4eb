import { readConfig, readOptionalConfig } from './config-file.js'
import type { Command } from './flags.js'

/** The key of config.json that has the default `--format` of each command. */
const FORMAT_KEYS: Readonly<Record<string, string>> = {
  ps: 'psFormat',
  'container ls': 'psFormat',
  images: 'imagesFormat',
  'image ls': 'imagesFormat',
  stats: 'statsFormat',
  'container stats': 'statsFormat',
  'network ls': 'networksFormat',
  'plugin ls': 'pluginsFormat',
  'volume ls': 'volumesFormat',
  'service inspect': 'serviceInspectFormat',
  'service ls': 'servicesFormat',
  'stack services': 'servicesFormat',
  'service ps': 'tasksFormat',
  'node ps': 'tasksFormat',
  'stack ps': 'tasksFormat',
  'secret ls': 'secretFormat',
  'config ls': 'configFormat',
  'node ls': 'nodesFormat',
}
const PRUNES = ['container', 'image', 'network', 'volume', 'system'].map((noun) => `${noun} prune`)

/** Sets the flags of a command that config.json has defaults for. `Api` reports a file that is unusable. */
export function applyConfigDefaults(command: Command, path: string): void {
  const flags = command.opts<{ format?: string; quiet?: boolean; pretty?: boolean; filter?: string[] }>()
  const key = FORMAT_KEYS[path]
  if (key && !flags.format && !flags.quiet && !flags.pretty) {
    const format = readOptionalConfig()[key]
    if (format === 'pretty' && path === 'service inspect') command.setOptionValueWithSource('pretty', true, 'config')
    else if (format) command.setOptionValueWithSource('format', format, 'config')
  }
  if (PRUNES.includes(path)) {
    const given = flags.filter ?? []
    // These filters may protect objects, so an invalid file is an error.
    const configured = (readConfig().pruneFilters ?? []).filter(
      (filter) => filter.includes('=') && !given.includes(negated(filter)),
    )
    if (configured.length > 0) command.setOptionValueWithSource('filter', [...given, ...configured], 'config')
  }
}

/** The opposite of a label filter. On the command line, it overrides the configured one. */
const negated = (filter: string): string => filter.replace(/^label(!?)=/, (_, not) => (not ? 'label=' : 'label!='))
