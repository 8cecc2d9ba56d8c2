"""A small social timeline that shows common DynamoDB data-modelling patterns."""
