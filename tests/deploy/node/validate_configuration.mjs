// Reads {schema, documents} from standard input and prints a JSON list with the Ajv errors of each document.
import {readFileSync} from 'node:fs';
import Ajv from 'ajv';

const {schema, documents} = JSON.parse(readFileSync(0, 'utf8'));
// In strict mode, Ajv also rejects a schema that has unknown or ineffective keywords.
const ajv = new Ajv({strict: true, allowUnionTypes: true, allErrors: true, keywords: ['markdownDescription']});
const validate = ajv.compile(schema);
console.log(JSON.stringify(documents.map(document => (validate(document) ? [] : validate.errors))));
