export { isImageReference } from '../../common/image-reference.js'
