import { hostObstacle } from '../../src/runtime/volume/volume-image.js'
import { requireProgram, Skip } from './skip.js'

/** Skips a test that needs sized volumes on a machine that cannot have any. */
export function requireBtrfs(): void {
  requireProgram('mkfs.btrfs')
  if (hostObstacle()) throw new Skip('missing kernel feature: btrfs or loop devices')
}
