// The programs that the volume code starts, with the arguments that it gives them.
import { basename } from 'node:path'
import { btrfs, makeBtrfs } from './btrfs.js'
import type { Invocation, Program } from './kernel.js'
import { layerTool } from './layer-tool.js'

const nothing: Program = async () => undefined

/** `cp -dR FROM/. TO/` or `cp -p FILE TO/`. Each entry of the top directory is one step. */
async function cp({ files, args, step }: Invocation): Promise<undefined> {
  const [from, to] = args.slice(-2) as [string, string]
  const [source, target] = [files.get(from), files.get(to)]
  for (const [name, entry] of source.entries ? [...source.entries] : [[basename(from), source] as const]) {
    target.copyEntry(name, entry)
    await step()
  }
  if (source.entries) target.copyMetadata(source)
}

/** `fallocate --keep-size [--offset BYTES] --length BYTES FILE`. */
async function fallocate({ files, args }: Invocation): Promise<undefined> {
  const bytesOf = (option: string): number => (args.includes(option) ? Number(args[args.indexOf(option) + 1]) : 0)
  const [file, endBytes] = [files.get(args.at(-1)!), bytesOf('--offset') + bytesOf('--length')]
  file.device.allocate(endBytes - file.reservedBytes)
  file.reservedBytes = Math.max(file.reservedBytes, endBytes)
}

/** By name. Every write is durable, no file is a device, and nothing reads the times of a backup's files. */
export const PROGRAMS: Readonly<Record<string, Program>> = {
  ...{ btrfs, cp, fallocate, 'mkfs.btrfs': makeBtrfs, 'shoal-layer': layerTool },
  ...{ find: nothing, mount: nothing, sync: nothing },
}
