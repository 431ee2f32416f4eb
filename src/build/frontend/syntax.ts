import { unimplemented } from '../../common/index.js'
import { parseReference } from '../../runtime/index.js'

/** How clients name an engine's own frontend. */
const BUILT_IN = 'dockerfile.v0'

/** Whether an image is docker's Dockerfile frontend: of any version, its experiments too, and from any mirror. */
function isDockerfileFrontend(image: string): boolean {
  try {
    return /(?:^|\/)docker\/dockerfile(?:-upstream)?$/.test(parseReference(image).path)
  } catch {
    return false
  }
}

/**
 * Checks "# syntax=IMAGE", which names an image that reads the file. Docker's own image means the current language,
 * which is read here. @throws unimplemented `foreignFrontend`
 */
export function checkSyntax(image: string): void {
  if (image === '' || image === BUILT_IN || isDockerfileFrontend(image)) return
  throw unimplemented(
    'foreignFrontend',
    `the syntax ${image} is not supported: the builder has a built-in Dockerfile frontend and runs no frontend images; use docker/dockerfile:1`,
    { image },
  )
}
