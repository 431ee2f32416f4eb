// Finds the ports that only a project's override file publishes (docs/reference/protect.md, "Ports").
import { basename } from 'node:path'
import { isLoopback } from '../../common/rules/open-ports.js'
import { isOverrideFile } from '../../common/rules/project-labels.js'
import { disk } from '../../compose/host-files.js'
import type { Port } from '../../compose/index.js'
import { publishedPort } from '../../compose/translate/index.js'
import type { Context } from '../compose/context.js'
import { shoalFilePath } from './load.js'

/** Returns the name of the override file if only that opens this port of a service, or null. */
export type OverrideOfPort = (service: string, port: Port) => string | null

/** Compares the project with and without its override file. compose.shoal.yaml only repeats ports, so neither has that. */
export function overridePorts(context: Context): OverrideOfPort {
  const shoalFile = shoalFilePath(context)
  const files = context.projectFiles().files.filter((file) => file !== shoalFile)
  const overrides = files.slice(1).filter(isOverrideFile)
  if (overrides.length === 0) return () => null
  const own = openPorts(
    context,
    files.filter((file) => !overrides.includes(file)),
  )
  const added = openPorts(context, files).difference(own)
  return (service, port) => (added.has(portKey(service, port)) ? basename(overrides[0]!) : null)
}

function openPorts(context: Context, files: readonly string[]): Set<string> {
  // Some of the files need not be a valid project, and a later one may replace an `env_file` that does not exist.
  const read = (path: string): Uint8Array => disk.read(path) ?? Buffer.alloc(0)
  const { services, disabled } = context.fullProject({ files, warn: () => {}, isChecked: false }, { ...disk, read })
  return new Set(
    Object.entries({ ...services, ...disabled }).flatMap(([name, { ports = [] }]) =>
      ports.filter(({ host_ip }) => !isLoopback(host_ip)).map((port) => portKey(name, port)),
    ),
  )
}

function portKey(service: string, port: Port): string {
  const { published, target, protocol } = publishedPort(port)
  return `${service} ${published}:${target}/${protocol}`
}
