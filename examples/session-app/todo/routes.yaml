roleArn: arn:aws:iam::000000000000:role/todo-user
allowedOrigins: ["http://localhost:8080"]
routes:
  - path: /todos
    table: todos
    key: [owner, id]
    methods: [GET, PUT, PATCH, DELETE]
    types: {title: S, done: BOOL}
