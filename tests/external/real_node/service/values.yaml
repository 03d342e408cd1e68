image: {repository: "", tag: ""}
# Right for no environment.
database: localhost
