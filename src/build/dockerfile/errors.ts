import { invalid, type ShoalError } from '../../common/index.js'

/** The error for an invalid build file, without a source location yet. */
export const dockerfileError = (message: string): ShoalError => invalid('badDockerfile', message)
