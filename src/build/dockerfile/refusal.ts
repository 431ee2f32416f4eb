import { invalid, type ShoalError } from '../../common/index.js'

/** The error for an invalid build file, without a source location yet. */
export const bad = (message: string): ShoalError => invalid('badDockerfile', message)
