import { createInterface } from 'node:readline'
import { internal } from '../../common/index.js'
import type { LayerProcess, LayerTool } from './layer-tool.js'

/** Creates a detached overlay mount. It exists until `finish` is called on the process. */
export async function openDetachedMount(
  tool: LayerTool,
  args: readonly string[],
): Promise<{ readonly process: LayerProcess; readonly root: string }> {
  const process = tool.start('hold', args)
  return { process, root: (await heldTree(process)).root }
}

/** Reads the response of `hold` or `view`: the path of the tree, and an errno or "" for each mount. */
export async function heldTree(
  process: LayerProcess,
): Promise<{ readonly root: string; readonly errors: readonly string[] }> {
  const first = await firstLine(process)
  const { root, errors = [] } = JSON.parse(first) as { root?: unknown; errors?: string[] }
  if (typeof root !== 'number') throw internal('layerTool', `shoal-layer answered "${first}"`)
  return { root: `/proc/${process.pid}/fd/${root}`, errors }
}

/** Rejects with the process's own error when it ends without a line. */
async function firstLine(process: LayerProcess): Promise<string> {
  using lines = createInterface({ input: process.stdout })
  return await Promise.race([
    new Promise<string>((resolve) => lines.once('line', resolve)),
    process.done.then(() => {
      throw internal('layerTool', 'shoal-layer exited without a response')
    }),
  ])
}
