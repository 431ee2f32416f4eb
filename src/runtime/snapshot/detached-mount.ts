import { createInterface } from 'node:readline'
import { internal } from '../../common/index.js'
import type { LayerProcess, LayerTool } from './layer-tool.js'

/** Creates a detached overlay mount. It exists until `finish` is called on the process. */
export async function openDetachedMount(
  tool: LayerTool,
  args: readonly string[],
): Promise<{ readonly process: LayerProcess; readonly root: string }> {
  const process = tool.start('hold', args)
  const first = await firstLine(process)
  const fd = (JSON.parse(first) as { root?: unknown }).root
  if (typeof fd !== 'number') throw internal('layerTool', `shoal-layer hold answered "${first}"`)
  return { process, root: `/proc/${process.pid}/fd/${fd}` }
}

/** Rejects with the process's own error when it ends without a line. */
async function firstLine(process: LayerProcess): Promise<string> {
  const lines = createInterface({ input: process.stdout })
  try {
    return await Promise.race([
      new Promise<string>((resolve) => lines.once('line', resolve)),
      process.done.then(() => {
        throw internal('layerTool', 'shoal-layer exited without a response')
      }),
    ])
  } finally {
    lines.close()
  }
}
